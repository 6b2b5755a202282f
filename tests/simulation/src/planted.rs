//! The planted faults that the simulation must find.

use anyhow::Result;
use mainstay_raft::PlantedFault;

pub const ALL: [(&str, PlantedFault); 7] = [
    ("read-without-quorum", PlantedFault::ReadWithoutQuorum),
    ("ack-before-sync", PlantedFault::AckBeforeSync),
    ("resend-forward", PlantedFault::ResendForward),
    ("never-silent", PlantedFault::NeverSilent),
    ("repeat-unproved", PlantedFault::RepeatUnproved),
    ("renew-without-quorum", PlantedFault::RenewWithoutQuorum),
    ("unknown-as-not-applied", PlantedFault::UnknownAsNotApplied),
];

#[cfg(feature = "planted-faults")]
pub fn plant(name: &str) -> Result<()> {
    use anyhow::Context;
    let found = ALL.iter().find(|(known, _)| *known == name);
    found
        .with_context(|| format!("no fault has the name {name:?}"))?
        .1
        .plant();
    Ok(())
}

#[cfg(not(feature = "planted-faults"))]
pub fn plant(_: &str) -> Result<()> {
    anyhow::bail!("build the program with --features planted-faults")
}
