//! Deliberate bugs, which the chaos suite and the simulation must detect. They can be planted only with the cargo
//! feature `planted-faults`, which no release has.

#[cfg(feature = "planted-faults")]
static PLANTED: std::sync::OnceLock<PlantedFault> = std::sync::OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedFault {
    /// Answers linearizable reads without asking the leader.
    SkipReadIndex,
    /// A leader answers linearizable reads without asking a quorum.
    ReadWithoutQuorum,
    /// Tells raft that entries are durable while they still wait for the disk.
    AckBeforeSync,
    /// Sends forwarded commands again although the leader may have appended them.
    ResendForward,
    /// A leader without a quorum goes on sending heartbeats.
    NeverSilent,
    /// Proposes a write again as soon as a later term has begun, although its entry may still be committed.
    RepeatUnproved,
    /// A leader renews leases without asking a quorum.
    RenewWithoutQuorum,
    /// A member without a leader reports each late write as not applied, and still sends it when it can.
    UnknownAsNotApplied,
}

impl PlantedFault {
    /// Plants this fault in all members of the process. Only the first call has an effect.
    #[cfg(feature = "planted-faults")]
    pub fn plant(self) {
        PLANTED.get_or_init(|| self);
    }

    #[cfg(feature = "planted-faults")]
    pub(crate) fn is_planted(self) -> bool {
        PLANTED.get() == Some(&self)
    }

    #[cfg(not(feature = "planted-faults"))]
    pub(crate) fn is_planted(self) -> bool {
        false
    }
}
