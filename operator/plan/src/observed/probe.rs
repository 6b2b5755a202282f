//! What a pod says about its member and its data, also while the member does not run.

use mainstay_ids::{ClusterId, MemberId};
pub use mainstay_intent::newest::LogEnd;
use mainstay_intent::reason::{self, Cause};

/// The responses of a pod at `/member` and `/readyz`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Probe {
    /// The pod that answered.
    pub pod_uid: String,
    pub id: MemberId,
    /// `leader`, `follower`, `learner` or `none`.
    pub role: String,
    pub term: u64,
    pub ready: bool,
    /// The reason that `/readyz` gives for not being ready.
    pub reason: Option<String>,
    /// What that reason means for the operator.
    pub code: Option<Cause>,
    /// The last entry in the log on its disk. Only members with the intent `hold` report it.
    pub log: Option<LogEnd>,
    /// The size of its disk, if it reports one.
    pub disk: Option<Disk>,
    /// The cluster and incarnation of the data on its volume. `None` if there is no data.
    pub data: Option<DataIdentity>,
}

/// The file system with the data of a member, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    pub size: u64,
    pub free: u64,
}

impl Disk {
    /// Whether the free space is less than `size / parts`.
    pub fn is_nearly_full(&self, parts: u64) -> bool {
        self.free < self.size / parts
    }
}

/// The cluster and the incarnation to which the data on a volume belongs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataIdentity {
    pub cluster: ClusterId,
    /// The incarnation of the member that wrote the data.
    pub incarnation: u64,
}

/// The text of the error ENOSPC, as processes report it.
pub const NO_SPACE: &str = "No space left on device";

impl Probe {
    /// The fields that come from `/readyz`. `body` is its response if the member is not ready.
    pub fn of_readiness(body: Option<&str>) -> Probe {
        Probe {
            ready: body.is_none(),
            reason: body.map(|body| reason::without_code(body).to_owned()),
            code: body.and_then(Cause::of_response),
            ..Probe::default()
        }
    }

    /// The member does not join the cluster because its intent is `hold`.
    pub fn is_held(&self) -> bool {
        self.has_code(Cause::Held)
    }

    /// The data directory is empty or incomplete, but the cluster already knows this member.
    pub fn has_lost_its_data(&self) -> bool {
        self.has_code(Cause::DataLost)
    }

    /// The data belongs to a member that was removed from the cluster.
    pub fn was_removed(&self) -> bool {
        self.has_code(Cause::Removed)
    }

    /// The data directory is empty, and the member tries to join a cluster. If it was a voter before, it has lost its
    /// data.
    pub fn looks_for_a_cluster(&self) -> bool {
        self.has_code(Cause::NoClusterFound) || self.has_code(Cause::MembersDiffer)
    }

    /// The snapshot that the member should restore is missing or damaged.
    pub fn cannot_restore(&self) -> bool {
        self.has_code(Cause::CannotRestore)
    }

    /// The member has no leader, and does not talk to another member because that one runs a release that is too old.
    pub fn has_met_older_member(&self) -> bool {
        self.has_code(Cause::OlderMember)
    }

    /// The volume is too small to hold both the snapshot file and the restored data.
    pub fn lacks_space_to_restore(&self) -> bool {
        let reason = self.reason.as_deref();
        self.cannot_restore() && reason.is_some_and(|reason| reason.contains(NO_SPACE))
    }

    fn has_code(&self, code: Cause) -> bool {
        !self.ready && self.code == Some(code)
    }
}
