//! The clients: starts their calls, and records the results.

pub mod roles;

use std::time::Duration;

use futures::FutureExt;
use mainstay_model::{Operation, Outcome, Request};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::task::JoinHandle;

use self::roles::{Application, Bulk, LeaseHolder, Once, Plan, Role, Steady};
use crate::call::{call, is_repeated, is_served, put_bytes, unknown};
use crate::climate::HOSTS;
use crate::cluster::Cluster;
use crate::trace::{self, now};

/// A member answers within the time limit of a plan. A client that repeats calls waits this many times as long, like kube-apiserver.
const REPEATING_PATIENCE: u32 = 5;

pub struct Load {
    /// The client with the number of a host is [`Steady`] on that host.
    clients: Vec<Client>,
    random: StdRng,
    pub operations: Vec<Operation>,
    /// The time limit of most calls.
    pub patience: Duration,
}

struct Client {
    role: Box<dyn Role>,
    call: Option<Call>,
    idle_until: Duration,
}

struct Call {
    plan: Plan,
    began: Duration,
    /// When the client gives up.
    deadline: Duration,
    repeats: bool,
    task: JoinHandle<Outcome>,
}

impl Load {
    pub fn new(seed: u64) -> Load {
        let mut load = Load {
            clients: Vec::new(),
            random: StdRng::seed_from_u64(seed),
            operations: Vec::new(),
            patience: Duration::ZERO,
        };
        (0..HOSTS).for_each(|host| load.add(Steady::new(host)));
        (1..=2).for_each(|number| load.add(LeaseHolder::new(number)));
        load.add(Application::default());
        load
    }

    pub fn add(&mut self, role: impl Role + 'static) {
        self.clients.push(Client {
            role: Box::new(role),
            call: None,
            idle_until: Duration::ZERO,
        });
    }

    /// Begins one call, and returns the number of its client.
    pub fn begin(&mut self, plan: Plan) -> u32 {
        self.add(Once(Some(plan)));
        self.clients.len() as u32 - 1
    }

    /// The result of the last call of a client.
    pub fn outcome_of(&self, client: u32) -> Option<&Outcome> {
        let mut operations = self.operations.iter().rev();
        Some(&operations.find(|it| it.client == client)?.outcome)
    }

    /// The clients of this kind begin no further call.
    pub fn stop(&mut self, kind: roles::Kind) {
        let clients = self.clients.iter_mut();
        for client in clients.filter(|client| client.role.kind() == kind) {
            client.role = Box::new(Bulk::default());
        }
    }

    /// True while a [`Bulk`] client has more to write.
    pub fn has_bulk_writes(&self) -> bool {
        let mut roles = self.clients.iter().map(|client| &client.role);
        roles.any(|role| role.kind() == roles::Kind::Bulk)
    }

    pub fn step(&mut self, cluster: &Cluster) {
        for (number, client) in (0..).zip(&mut self.clients) {
            if let Some(outcome) = client.call.as_mut().and_then(|call| call.outcome(cluster))
                && let Some(call) = client.call.take()
            {
                client.role.learn(&outcome);
                client.idle_until = now() + call.plan.pause;
                let operation = call.into_operation(number, outcome);
                trace::record(&operation.to_string());
                self.operations.push(operation);
            }
            if client.call.is_none() && client.idle_until <= now() {
                let plan = client.role.plan(cluster, self.patience, &mut self.random);
                client.call =
                    plan.and_then(|plan| Call::begin(plan, client.role.repeats(), cluster));
            }
        }
    }

    /// Gives up the calls that are under way, and returns all operations.
    pub fn finish(&mut self) -> Vec<Operation> {
        for (number, client) in (0..).zip(&mut self.clients) {
            let call = client.call.take();
            self.operations
                .extend(call.map(|call| call.into_operation(number, unknown("the run has ended"))));
        }
        std::mem::take(&mut self.operations)
    }

    /// The calls of the [`Steady`] client of a host that began at `since` or later, newest first.
    pub fn calls_on(&self, host: usize, since: Duration) -> impl Iterator<Item = &Operation> {
        let since = nanoseconds(since);
        let recent = self
            .operations
            .iter()
            .rev()
            .take_while(move |it| it.ret >= since);
        recent.filter(move |it| it.client as usize == host && it.call >= since)
    }

    /// The bytes of the puts that may still be on their way to a leader, even if their clients have given up. A put has
    /// arrived, or is lost, once its member has served a later write.
    pub fn bytes_in_flight(&self) -> u64 {
        let calls = self.clients.iter().filter_map(|it| it.call.as_ref());
        let mut bytes: u64 = calls.map(|call| put_bytes(&call.plan.request)).sum();
        let mut last_served = [0; HOSTS];
        for operation in self.operations.iter().rev() {
            let last_served = &mut last_served[operation.member as usize];
            let size = put_bytes(&operation.request);
            if size > 0 && is_served(&operation.outcome) {
                *last_served = operation.call.max(*last_served);
            } else if *last_served <= operation.call {
                bytes += size;
            }
        }
        bytes
    }

    /// How long the [`Steady`] client of a host has waited for its current call.
    pub fn waiting_time(&self, host: usize) -> Duration {
        let call = self.clients[host].call.as_ref();
        call.map_or(Duration::ZERO, |call| now() - call.began)
    }
}

impl Call {
    fn begin(plan: Plan, repeats: bool, cluster: &Cluster) -> Option<Call> {
        let patience = plan.limit * if repeats { REPEATING_PATIENCE } else { 1 };
        Some(Call {
            task: attempt(&plan, plan.host, cluster)?,
            plan,
            began: now(),
            deadline: now() + patience,
            repeats,
        })
    }

    /// Sends the request to the next host that runs. False if there is none.
    fn repeat(&mut self, cluster: &Cluster) -> bool {
        for host in (1..=HOSTS).map(|step| (self.plan.host + step) % HOSTS) {
            if let Some(task) = attempt(&self.plan, host, cluster) {
                (self.task, self.plan.host) = (task, host);
                return true;
            }
        }
        false
    }

    fn outcome(&mut self, cluster: &Cluster) -> Option<Outcome> {
        if let Some(result) = (&mut self.task).now_or_never() {
            let outcome = result.unwrap_or_else(|_| unknown("the member has ended"));
            let goes_on = self.repeats && is_repeated(&outcome) && now() < self.deadline;
            return (!(goes_on && self.repeat(cluster))).then_some(outcome);
        }
        (now() > self.deadline).then(|| {
            self.task.abort();
            unknown("the client has given up")
        })
    }

    fn into_operation(self, client: u32, outcome: Outcome) -> Operation {
        Operation {
            client,
            member: self.plan.host as u32,
            // Calls that begin in a tick come after those that end in it.
            call: nanoseconds(self.began) + 1,
            ret: nanoseconds(now()).max(nanoseconds(self.began) + 1),
            request: self.plan.request,
            outcome,
        }
    }
}

fn attempt(plan: &Plan, host: usize, cluster: &Cluster) -> Option<JoinHandle<Outcome>> {
    let machine = &cluster.machines[host];
    let state = machine.member()?.state.clone();
    machine.spawn(|node| call(node, state, plan.request.clone(), plan.limit))
}

pub fn is_read(operation: &Operation) -> bool {
    matches!(operation.request, Request::Range(_))
}

pub fn nanoseconds(time: Duration) -> u64 {
    time.as_nanos() as u64
}
