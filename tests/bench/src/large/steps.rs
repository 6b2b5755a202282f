//! The steps for one product at one size. Their order keeps the disk space low: the followers are deleted before the
//! backup, the last member before the restore, and the restored member before the restore from the archive.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use mainstay_harness::background::Background;
use mainstay_harness::{command, process};

use super::archiving::Archive;
use super::figures::Figures;
use super::ledger::Ledger;
use super::members::Members;
use super::pods::Pods;
use super::traffic::Traffic;
use super::updates::Updates;
use super::{
    Options, Server, Step, backup, block_on, faults, soak, space, step_limit, timed, wait_for,
};

pub struct Run<'a> {
    pub server: Server,
    pub program: PathBuf,
    pub options: &'a Options,
    pub pods: Pods,
    pub members: Members,
    pub ledger: Ledger,
    pub figures: Figures,
}

/// What a command has used.
pub struct Usage {
    pub seconds: f64,
    pub peak_resident: u64,
}

pub fn measure(server: Server, gigabytes: f64, options: &Options) -> Result<Figures> {
    let (product, pods) = (server.product()?, Pods::new(gigabytes));
    println!("{}, {} objects", product.name, pods.count);
    let mut run = Run {
        server,
        members: Members::start(&product, options, step_limit(gigabytes))?,
        program: product.program,
        options,
        pods,
        ledger: Ledger::default(),
        figures: Figures::default(),
    };
    let disk = space::peaks_during(&run.members.folder.clone(), || run.all_steps())?;
    run.figures.size(
        "most resident memory of a member, MiB",
        run.members.peak_resident()?,
    );
    run.figures
        .size("most disk of a member with its log, MiB", disk.member);
    run.figures
        .size("most disk of the whole run, MiB", disk.all);
    Ok(run.figures)
}

impl Run<'_> {
    fn all_steps(&mut self) -> Result<()> {
        let (options, is_mainstay) = (self.options, self.server == Server::Mainstay);
        let has_followers = options.members > 1;
        self.load()?;
        self.update()?;
        if options.runs(Step::List) {
            self.list()?;
        }
        if has_followers {
            faults::kill_leader(self)?;
        }
        faults::restart(self)?;
        if has_followers {
            faults::replace(self)?;
        }
        if is_mainstay && options.soak_seconds.is_some() {
            self.members.equal_hash()?;
            self.members.shrink()?;
            soak::run(self)?;
        }
        let hash = self.check()?;
        self.members.shrink()?;
        if options.runs(Step::Backup) {
            backup::stream(self, hash)?;
            backup::save_and_restore(self, hash)?;
        }
        let is_archived = is_mainstay && options.runs(Step::Archive);
        let archive = is_archived.then(|| Archive::write(self)).transpose()?;
        if options.runs(Step::Delete) {
            self.delete()?;
        }
        self.members.remove_all()?;
        archive.map_or(Ok(()), |archive| archive.restore(self))
    }

    pub fn traffic(&self, member: usize) -> Traffic {
        Traffic::new(self.members.list[member].client_url(), self.pods.clone())
    }

    fn load(&mut self) -> Result<()> {
        let seconds = timed(|| block_on(self.traffic(0).load()))?;
        self.figures
            .rate("load, objects/s", self.pods.count as f64 / seconds);
        self.members.wait_until_idle()?;
        self.figures
            .size("disk after the load, MiB", self.members.store_bytes(0));
        self.figures.size(
            "resident after the load, MiB",
            process::resident(self.members.pid(0)?)?,
        );
        Ok(())
    }

    fn update(&mut self) -> Result<()> {
        let time = Duration::from_secs(self.options.seconds);
        let updates = Updates::new(&self.pods, self.members.urls());
        let (outcome, ()) = updates.during(&mut self.ledger, |_| wait_for(time))?;
        self.figures.rate("updates/s", outcome.per_second);
        self.members.wait_until_idle()
    }

    fn list(&mut self) -> Result<()> {
        let traffic = self.traffic(0);
        self.figures.rate(
            "list in pages of 10,000, objects/s",
            block_on(traffic.list_in_pages())?,
        );
        self.figures.rate(
            "streamed list, objects/s",
            block_on(traffic.list_as_stream())?,
        );
        Ok(())
    }

    /// Returns the hash that all members have. With equal hashes, it is enough to read the objects of one member.
    fn check(&mut self) -> Result<u32> {
        let began = Instant::now();
        let hash = self.members.equal_hash()?;
        self.figures.time(
            "`HashKV` on all members at once, s",
            began.elapsed().as_secs_f64(),
        );
        let traffic = self.traffic(self.members.last_index());
        let seconds = timed(|| block_on(traffic.check_against(&self.ledger)))?;
        self.figures.time("read and check all objects, s", seconds);
        println!("  all members have the hash {hash}, and every acknowledged write");
        Ok(hash)
    }

    fn delete(&mut self) -> Result<()> {
        block_on(self.traffic(0).delete_and_compact())?;
        self.members.wait_until_idle()?;
        self.figures.size(
            "disk after delete and compaction, MiB",
            self.members.store_bytes(0),
        );
        Ok(())
    }

    /// Runs a command to its end. The peak of its memory omits the last [`process::POLL`].
    pub fn command(&self, command: &mut Command) -> Result<Usage> {
        command::remove_etcd_variables(command);
        let line = command::describe(command);
        let mut running = Background::start(command, &self.members.folder.join("command.log"))?;
        let mut peak_resident = 0;
        let time = process::wait_until(&line, self.members.limit, || {
            // A process that is exiting has no memory to read.
            peak_resident = process::peak_resident(running.child.id()).unwrap_or(peak_resident);
            Ok(running.child.try_wait()?.is_some())
        })?;
        let status = running.child.wait()?;
        ensure!(
            status.success(),
            "{line} exited with {status}:\n{}",
            running.log_tail()
        );
        Ok(Usage {
            seconds: time.as_secs_f64(),
            peak_resident,
        })
    }
}
