//! Kills the leader several times while clients send requests. It waits for writes, not for a time, so it also works on
//! a busy machine.

use rand::{SeedableRng, rngs::StdRng};

use super::upgrade::wait_for_writes;
use crate::{
    cluster::Setup,
    faults::{self, Fault},
    load::LoadConfig,
    options::Options,
    session::Session,
    tally::Tally,
};

const KILLS: usize = 3;

/// # Errors
/// If the writes do not go on.
pub async fn run(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let setup = Setup::without_mounts(3);
    let mut session =
        Session::start(options, "run", &setup, LoadConfig::default(), &mut random).await?;
    wait_for_writes(&session).await?;
    for _ in 0..KILLS {
        let start = session.recorder.now();
        faults::inject(Fault::KillLeader, &mut session.cluster, &mut random).await?;
        // The two other members must serve without it.
        wait_for_writes(&session).await?;
        session.cluster.recover().await?;
        session.recorder.add_fault(Fault::KillLeader.name(), start);
        wait_for_writes(&session).await?;
    }
    session.finish(tally).await?;
    Ok(())
}
