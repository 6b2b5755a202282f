//! One host: its clock, its disks, and the process of its member. Each process has a runtime of its own with a paused
//! clock, which only [`Machine::step`] advances.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, mem};

use anyhow::Result;
use futures::FutureExt;
use mainstay_raft::Node;
use mainstay_threads::{Work, simulated};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;
use tokio::time::{Instant, advance, sleep};

use crate::climate::Climate;
use crate::member::{Files, Member};
use crate::network::socket::{Interface, SharedNetwork};
use crate::trace;
use crate::weather::{HUNG, Host, Power};

/// The resolution of tokio's timers.
const MILLISECOND: Duration = Duration::from_millis(1);
/// How often waiting work checks whether its disk has recovered.
const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(50);

pub struct Machine {
    pub host: usize,
    /// The member belongs to the cluster, so the machine starts it whenever it has power.
    pub is_in_use: bool,
    climate: Climate,
    network: SharedNetwork,
    dir: PathBuf,
    starts: u32,
    hardware: Arc<Hardware>,
    process: Option<Process>,
}

struct Process {
    runtime: Runtime,
    member: Member,
    /// Time that has passed, but not yet for the runtime.
    owed: Duration,
    /// The same for the time in which the process did not run.
    missed: Option<Duration>,
    sync_began: Option<Duration>,
}

struct Hardware {
    state: Arc<Mutex<Host>>,
}

impl simulated::Machine for Hardware {
    fn wait_for(&self, work: Work) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let (state, began) = (self.state.clone(), Instant::now());
        let delay = move || match work {
            Work::Compute | Work::Read => Duration::ZERO,
            Work::Apply => state.lock().apply_delay,
            Work::Write => state.lock().flush_delay,
        };
        Box::pin(async move {
            while began.elapsed() < delay() {
                sleep(DISK_CHECK_INTERVAL).await;
            }
        })
    }
}

impl Machine {
    pub fn new(climate: &Climate, host: usize, network: SharedNetwork, dir: &Path) -> Machine {
        let hardware = Hardware {
            state: Arc::new(Mutex::new(network.lock().weather.hosts[host])),
        };
        Machine {
            host,
            is_in_use: host < climate.initial_members,
            climate: climate.clone(),
            network,
            dir: dir.join(host.to_string()),
            starts: 0,
            hardware: Arc::new(hardware),
            process: None,
        }
    }

    pub fn member(&self) -> Option<&Member> {
        Some(&self.process.as_ref()?.member)
    }

    /// Calls a function of the node that does not wait.
    pub fn ask<T>(&self, question: impl FnOnce(&Node) -> T) -> Option<T> {
        let process = self.process.as_ref()?;
        let _runtime = process.runtime.enter();
        process.member.node.get().map(question)
    }

    /// Starts a task in the member's process. `None` if the member does not take part in its cluster.
    pub fn spawn<F>(&self, task: impl FnOnce(Node) -> F) -> Option<JoinHandle<F::Output>>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.ask(|node| tokio::spawn(task(node.clone())))
    }

    /// Lets one tick pass.
    pub fn step(&mut self, state: Host) -> Result<()> {
        if !self.is_in_use {
            return Ok(());
        }
        trace::set_host(self.host);
        simulated::set_machine(self.hardware.clone());
        *self.hardware.state.lock() = state;
        let tick = self
            .climate
            .tick
            .mul_f64(self.climate.clock_rates[self.host]);
        let Some(process) = &mut self.process else {
            return if state.power == Power::On {
                self.start()
            } else {
                Ok(())
            };
        };
        match state.power {
            Power::On => process.run(tick, state)?,
            Power::Paused => *process.missed.get_or_insert_default() += tick,
            Power::Suspended => {
                // A real clock would also advance a little before the machine stops.
                process.missed.get_or_insert(MILLISECOND);
            }
            Power::Killed | Power::Off => return self.crash(),
        }
        if let Some(result) = (&mut process.member.task).now_or_never() {
            result??;
            trace::record(&format!("m{} knows that it was removed", self.host));
            self.is_in_use = false;
            return self.crash();
        }
        Ok(())
    }

    fn start(&mut self) -> Result<()> {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()?;
        let interface = Interface::listen(self.network.clone(), self.host);
        let name = format!("m{}-{}", self.host, self.starts);
        let member = runtime.block_on(async {
            Member::start(&self.climate, self.host, self.files(), interface, name)
        })?;
        self.process = Some(Process {
            runtime,
            member,
            owed: Duration::ZERO,
            missed: None,
            sync_began: None,
        });
        Ok(())
    }

    /// Ends the process. The store and the log lose all that they have not written to their files.
    fn crash(&mut self) -> Result<()> {
        let before = self.files();
        self.starts += 1;
        // RocksDB flushes when it is closed, so the next start gets a copy.
        copy_dir(&before.store, &self.files().store)?;
        self.network.lock().stop(self.host);
        // The sync that is under way reaches the disk in every other crash, but nobody learns of it.
        if let Some(mut process) = self.process.take()
            && (self.starts as usize + self.host).is_multiple_of(2)
            && process.sync_began.is_some()
        {
            let _runtime = process.runtime.enter();
            process.member.writer.write()?;
        }
        Ok(fs::remove_dir_all(before.store)?)
    }

    fn files(&self) -> Files {
        Files {
            log: self.dir.join("log"),
            store: self.dir.join(format!("store-{}", self.starts)),
            scratch: self.dir.join(format!("scratch-{}", self.starts)),
        }
    }
}

impl Process {
    fn run(&mut self, tick: Duration, state: Host) -> Result<()> {
        self.owed += tick;
        let step = MILLISECOND * u32::try_from(self.owed.as_millis())?;
        self.owed -= step;
        let (member, missed, sync_began) = (
            &mut self.member,
            mem::take(&mut self.missed),
            &mut self.sync_began,
        );
        self.runtime.block_on(async {
            if let Some(missed) = missed {
                advance(MILLISECOND * u32::try_from(missed.as_millis())?).await;
            }
            if sync_began
                .take_if(|began| trace::now() - *began >= state.sync_delay)
                .is_some()
            {
                member.writer.write()?;
            }
            if !state.is_background_starved && state.flush_delay < HUNG {
                member.state.store().work_in_background();
            }
            sleep(step).await;
            if member.writer.take() {
                sync_began.get_or_insert(trace::now());
            }
            Ok(())
        })
    }
}

fn copy_dir(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, copy) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type()?.is_dir() {
            copy_dir(&path, &copy)?;
        } else if path.extension().is_some_and(|extension| extension == "sst") {
            fs::hard_link(path, copy)?;
        } else {
            fs::copy(path, copy)?;
        }
    }
    Ok(())
}
