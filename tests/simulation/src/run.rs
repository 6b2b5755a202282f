//! A cluster with its clients and checks. A plot changes the weather between its calls.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mainstay_model::{Body, Outcome, Request};
use mainstay_proto::etcdserverpb::RangeRequest;

use crate::admin::Admin;
use crate::call::is_served;
use crate::checks::bounds::Bounds;
use crate::checks::events::Events;
use crate::checks::progress::{Majority, is_quorum};
use crate::climate::Climate;
use crate::cluster::Cluster;
use crate::load::roles::{Bulk, Kind, LEASE_PREFIX, Plan};
use crate::load::{Load, is_read};
use crate::trace::{self, now};
use crate::weather::faults::{Fault, HostFault, LinkFault};
use crate::weather::{NewConnections, Power};

/// Bounds and goals are checked after this many ticks.
const CHECK_TICKS: u64 = 10;

pub struct Run {
    pub cluster: Cluster,
    pub load: Load,
    pub admin: Admin,
    pub faults: Vec<Fault>,
    events: Events,
    bounds: Bounds,
    ticks: u64,
}

impl Run {
    /// Forms the cluster, follows the plot, lets the cluster recover, and checks all results.
    pub fn follow(
        climate: Climate,
        seed: u64,
        dir: &Path,
        plot: impl FnOnce(&mut Run) -> Result<()>,
    ) -> Result<()> {
        trace::record(&format!("{climate:?}"));
        let mut run = Run {
            admin: Admin::new(&climate),
            cluster: Cluster::new(climate, seed, dir),
            load: Load::new(!seed),
            faults: Vec::new(),
            events: Events::default(),
            bounds: Bounds::default(),
            ticks: 0,
        };
        let result = run.form_and_recover(plot);
        // A wrong result is worse than an outage, so it is reported first.
        run.events.check(run.load.finish())?;
        result
    }

    fn form_and_recover(&mut self, plot: impl FnOnce(&mut Run) -> Result<()>) -> Result<()> {
        if self.cluster.climate.has_late_member {
            self.start_last_member_late()?;
        }
        self.expect_all_to_serve()
            .context("the cluster does not form")?;
        self.set_faults(Vec::new());
        plot(self).map_err(|error| anyhow::anyhow!("{error:#}; faults: {:?}", self.faults))?;
        self.set_faults(Vec::new());
        self.load.stop(Kind::LeaseHolder);
        self.expect_all_to_serve()
            .context("the cluster does not recover")?;
        self.expect_leases_to_expire()
    }

    fn start_last_member_late(&mut self) -> Result<()> {
        let late = self.cluster.climate.initial_members - 1;
        self.set_faults(vec![Fault::Hosts(HostFault::Power(Power::Off), vec![late])]);
        self.wait(self.cluster.climate.longest_timeout() * 5)?;
        let links = Vec::from_iter((0..late).map(|host| (host, late)));
        self.set_faults(vec![Fault::Links(
            LinkFault::Firewall(NewConnections::Lost),
            links,
        )]);
        Ok(())
    }

    pub fn set_faults(&mut self, faults: Vec<Fault>) {
        self.cluster.set_faults(&faults);
        self.faults = faults;
    }

    /// Waits for the writes, but not longer than `limit`.
    pub fn write(&mut self, bulk: Bulk, limit: Duration) -> Result<()> {
        trace::record(&format!("{bulk:?}"));
        self.load.add(bulk);
        self.run_until(limit, |run| !run.load.has_bulk_writes())?;
        self.load.stop(Kind::Bulk);
        Ok(())
    }

    /// Makes one call. `None` if it fails.
    pub fn call(&mut self, host: usize, request: Request) -> Result<Option<Body>> {
        let limit = self.load.patience;
        let client = self.load.begin(Plan {
            host,
            request,
            limit,
            pause: Duration::ZERO,
        });
        self.run_until(limit, |run| run.load.outcome_of(client).is_some())?;
        Ok(match self.load.outcome_of(client) {
            Some(Outcome::Ok(response)) => Some(response.body.clone()),
            _ => None,
        })
    }

    pub fn expect_progress(&mut self, majority: &Majority) -> Result<()> {
        let (since, limit) = (now(), self.time_to_serve(majority));
        trace::record(&format!("{majority:?} must serve within {limit:?}"));
        let term = self.cluster.term();
        let is_done = |run: &Run| {
            // A change of the members may have ended the majority.
            let has_changed = || {
                !run.admin
                    .possible_voters()
                    .iter()
                    .all(|voters| is_quorum(&majority.0, voters))
            };
            is_quorum(&run.serving(since), &run.admin.voters()) || has_changed()
        };
        ensure!(
            self.run_until(limit, is_done)?,
            "no progress: {majority:?} is able to serve, but in {limit:.1?} only {:?} did; the term went from {term} to {}",
            self.serving(since),
            self.cluster.term()
        );
        Ok(())
    }

    /// Once a member serves under a leader, it goes on doing so.
    pub fn expect_no_stall(&mut self, majority: &Majority) -> Result<()> {
        let (since, term, timeout) = (now(), self.cluster.term(), self.cluster.climate.timeout);
        let limit = timeout + majority.step_time(&self.cluster) * 6;
        let stalled = |run: &Run| {
            let is_stalled = |host: &usize| run.load.waiting_time(*host) > limit;
            run.serving(since).into_iter().find(is_stalled)
        };
        self.run_until(timeout * 2 + limit, |run| stalled(run).is_some())?;
        let Some(host) = stalled(self) else {
            return Ok(());
        };
        // The leader may be handing over.
        let has_new_term = self.run_until(self.cluster.climate.longest_timeout() * 3, |run| {
            run.cluster.term() > term
        })?;
        ensure!(
            has_new_term,
            "stall: m{host} has served in term {term}, but then a call took more than {limit:.1?}"
        );
        Ok(())
    }

    pub fn expect_all_to_serve(&mut self) -> Result<()> {
        let (since, limit) = (now(), self.time_to_serve(&Majority(self.cluster.hosts())));
        let all_serve = |run: &Run| {
            let (members, serving) = (run.admin.members(), run.serving(since));
            !members.is_empty() && members.iter().all(|host| serving.contains(host))
        };
        ensure!(
            self.run_until(limit, all_serve)?,
            "no progress: in {limit:.1?} only {:?} of {:?} have served",
            self.serving(since),
            self.admin.members()
        );
        Ok(())
    }

    fn expect_leases_to_expire(&mut self) -> Result<()> {
        let keys = RangeRequest {
            key: LEASE_PREFIX.into(),
            range_end: format!("{LEASE_PREFIX}~").into(),
            count_only: true,
            ..Default::default()
        };
        let are_gone = |run: &Run| {
            let machines = run
                .admin
                .members()
                .into_iter()
                .map(|host| &run.cluster.machines[host]);
            let mut members = machines.filter_map(|machine| machine.member());
            members.all(|member| {
                member
                    .state
                    .store()
                    .range(&keys)
                    .is_ok_and(|found| found.count == 0)
            })
        };
        let limit = self.time_to_serve(&Majority(self.cluster.hosts()));
        match self.run_until(limit, are_gone)? {
            true => Ok(()),
            false => bail!("leases that nobody renews still have their keys after {limit:.1?}"),
        }
    }

    /// Also makes the clients wait as long as a call can take.
    fn time_to_serve(&mut self, majority: &Majority) -> Duration {
        let (cluster, earlier_patience) = (&self.cluster, self.load.patience);
        self.load.patience = cluster.climate.timeout * 4 + majority.step_time(cluster) * 8;
        majority.time_to_serve(cluster, self.load.bytes_in_flight())
            + earlier_patience
            + self.load.patience
    }

    /// The hosts that have served a write and a read that began at `since` or later.
    fn serving(&self, since: Duration) -> Vec<usize> {
        let has_served = |host: usize, read: bool| {
            let mut calls = self.load.calls_on(host, since);
            calls.any(|call| is_read(call) == read && is_served(&call.outcome))
        };
        let hosts = self.cluster.hosts().into_iter();
        hosts
            .filter(|host| has_served(*host, false) && has_served(*host, true))
            .collect()
    }

    pub fn wait(&mut self, time: Duration) -> Result<()> {
        self.run_until(time, |_| false).map(drop)
    }

    /// False if the limit has passed.
    pub fn run_until(&mut self, limit: Duration, is_done: impl Fn(&Run) -> bool) -> Result<bool> {
        let end = now() + limit;
        while now() < end {
            self.cluster.step()?;
            self.events.collect(&self.cluster)?;
            self.admin.step(&mut self.cluster);
            self.load.step(&self.cluster);
            self.ticks += 1;
            if self.ticks.is_multiple_of(CHECK_TICKS) {
                self.bounds.check(&self.cluster)?;
                if is_done(self) {
                    return Ok(true);
                }
            }
        }
        Ok(is_done(self))
    }
}
