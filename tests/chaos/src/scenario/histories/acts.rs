//! What an administrator may do to three machines, on purpose or by mistake.

use anyhow::{Result, ensure};
use mainstay_harness::command::{self, copy_directory};
use mainstay_harness::member::Member;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::far;
use super::judge::{self, REHEARSAL_KEY};
use super::world::{ALL, Beginning, FORCE, WAIT, World};

/// The machines that an act does not touch.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Others {
    Running,
    /// They start again after the act.
    Off,
}

#[derive(Clone, Debug)]
pub enum Act {
    /// The machines start with empty directories and their usual flags.
    Wipe {
        machines: Vec<usize>,
        others: Others,
    },
    Force {
        machine: usize,
        others: Others,
        lags: bool,
        keeps_flag: bool,
    },
    /// Restores the last backup, with or without the flags that describe the cluster.
    Restore {
        machines: Vec<usize>,
        has_flags: bool,
        others: Others,
    },
    /// An old copy of a directory replaces that of the same or of another machine.
    Copy {
        from: usize,
        to: usize,
    },
    /// Copies of the machines run at other URLs, while production restarts.
    Rehearse {
        machines: Vec<usize>,
        is_forced: bool,
    },
    Restart,
    Far(far::Act),
}

/// What an act has left of the cluster.
pub struct Left {
    /// The machines that have the history with which the administrator wants to continue.
    pub good: Vec<usize>,
    pub has_quorum: bool,
    /// No member has the data of the old cluster, so an empty one may serve.
    pub may_found: bool,
}

impl Left {
    /// One machine that serves as a cluster of its own.
    pub fn alone(machine: usize) -> Left {
        Left {
            has_quorum: true,
            ..Left::of(vec![machine])
        }
    }

    pub fn of(good: Vec<usize>) -> Left {
        Left {
            has_quorum: good.len() > 1,
            good,
            may_found: false,
        }
    }
}

fn except(machines: &[usize]) -> Vec<usize> {
    Vec::from_iter(ALL.into_iter().filter(|it| !machines.contains(it)))
}

impl Act {
    pub fn draw(random: &mut StdRng) -> Act {
        let chosen: u8 = random.random_range(1..8);
        let machines = Vec::from_iter(ALL.into_iter().filter(|it| chosen & (1 << it) != 0));
        let others = if random.random() {
            Others::Off
        } else {
            Others::Running
        };
        let (machine, yes) = (random.random_range(0..3), random.random());
        match random.random_range(0..16) {
            0..3 => Act::Wipe { machines, others },
            3..6 => Act::Force {
                machine,
                others,
                lags: yes,
                keeps_flag: random.random(),
            },
            // Without the flags, the cluster gets another id. Members that are off cannot be told from an abandoned cluster.
            6..8 => Act::Restore {
                machines,
                has_flags: yes || others == Others::Off,
                others,
            },
            8 => Act::Copy {
                from: machine,
                to: random.random_range(0..3),
            },
            9 => Act::Rehearse {
                machines,
                is_forced: yes,
            },
            10 => Act::Restart,
            _ => Act::Far(far::Act::draw(random)),
        }
    }

    pub fn is_far(&self) -> bool {
        matches!(self, Act::Far(_))
    }

    pub async fn perform(&self, world: &mut World<'_>) -> Result<Left> {
        let left = match self {
            Act::Wipe { machines, others } => wipe(world, machines, *others).await?,
            &Act::Force {
                machine,
                others,
                lags,
                keeps_flag,
            } => {
                world.kill(&[machine])?;
                if lags {
                    world.write(except(&[machine])[0]).await?;
                }
                let left = force(world, machine, others).await?;
                if !keeps_flag || others == Others::Running {
                    world.members[machine].drop_flag(FORCE);
                }
                left
            }
            Act::Restore {
                machines,
                has_flags,
                others,
            } => restore(world, machines, *has_flags, *others).await?,
            &Act::Copy { from, to } => {
                world.empty(to)?;
                copy_directory(&world.old_copy(from), &world.members[to].data())?;
                Left::of(except(&[to]))
            }
            Act::Rehearse {
                machines,
                is_forced,
            } => rehearse(world, machines, *is_forced).await?,
            Act::Restart => {
                world.kill(&ALL)?;
                Left::of(ALL.to_vec())
            }
            Act::Far(act) => act.perform(world).await?,
        };
        world.start(&ALL)?;
        Ok(left)
    }
}

async fn wipe(world: &mut World<'_>, machines: &[usize], others: Others) -> Result<Left> {
    let good = except(machines);
    if others == Others::Off {
        world.kill(&good)?;
    }
    machines
        .iter()
        .try_for_each(|machine| world.empty(*machine))?;
    world.start(machines)?;
    let is_sole_founder = world.beginning == Beginning::Grown && machines.contains(&0);
    // Nobody can tell such a founder of its old cluster. It must yield when a member of that cluster returns.
    if good.is_empty() || (is_sole_founder && others == Others::Off) {
        judge::put(&world.members[machines[0]], "into the new cluster").await?;
    } else if let (Beginning::Listed, Others::Off, &[intact]) = (world.beginning, others, &good[..])
    {
        world.wait_for_absent(machines[1], intact).await?;
        world.judge(false).await?;
    }
    Ok(Left {
        may_found: good.is_empty(),
        ..Left::of(good)
    })
}

async fn force(world: &mut World<'_>, machine: usize, others: Others) -> Result<Left> {
    if others == Others::Off {
        world.kill(&ALL)?;
    }
    world.start_forced(machine)?;
    if others == Others::Running {
        let status = world.members[machine].wait_exit(WAIT, sleep).await?;
        ensure!(
            !status.success(),
            "the forced start has ended with {status}"
        );
        return Ok(Left::of(ALL.to_vec()));
    }
    world.write(machine).await?;
    Ok(Left::alone(machine))
}

async fn restore(
    world: &mut World<'_>,
    machines: &[usize],
    has_flags: bool,
    others: Others,
) -> Result<Left> {
    if others == Others::Off {
        world.kill(&ALL)?;
    }
    if has_flags && machines.len() > 1 {
        world.restore_cluster(machines).await?;
        return Ok(Left::of(machines.to_vec()));
    }
    world.kill(machines)?;
    for machine in machines {
        world.empty(*machine)?;
        let mut restore = world.restore_command();
        if has_flags {
            world.fill(*machine, &mut restore)?;
        } else {
            command::output(
                restore
                    .arg("--data-dir")
                    .arg(world.members[*machine].data()),
            )?;
        }
    }
    Ok(Left::of(except(machines)))
}

async fn rehearse(world: &mut World<'_>, machines: &[usize], is_forced: bool) -> Result<Left> {
    world.kill(&ALL)?;
    let mut copies = Vec::new();
    for machine in machines {
        let mut copy = world.copy(*machine)?;
        // A copy has as long a log as its original, so it would win the election.
        copy.set_flags(["--heartbeat-interval=20", "--election-timeout=100"].map(str::to_owned));
        copy.set_flags(is_forced.then(|| FORCE.to_owned()));
        copies.push(copy);
    }
    world.start(&ALL)?;
    copies.iter_mut().try_for_each(Member::start)?;
    for copy in &copies {
        match is_forced {
            true => drop(judge::put(copy, REHEARSAL_KEY).await?),
            false => ensure!(
                judge::try_put(copy, REHEARSAL_KEY).await.is_err(),
                "{} serves",
                copy.name
            ),
        }
    }
    world.judge(false).await?;
    Ok(Left::of(ALL.to_vec()))
}
