//! What the clients ask for.

use std::time::Duration;

use mainstay_model::{Body, Outcome, Request};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::call::{RANDOM_FILLING, ZERO_FILLING};
use crate::climate::{QUOTA_BYTES, pick};
use crate::cluster::Cluster;
use crate::trace::now;

/// The keys of leases begin with this.
pub const LEASE_PREFIX: &str = "lease/";

pub trait Role {
    fn kind(&self) -> Kind;
    /// `patience` is the usual time limit of a call.
    fn plan(&mut self, cluster: &Cluster, patience: Duration, random: &mut StdRng) -> Option<Plan>;
    fn learn(&mut self, outcome: &Outcome);
    /// Whether a failed call goes on at the next host, by the rules of etcd's Go client.
    fn repeats(&self) -> bool {
        false
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Steady,
    Application,
    LeaseHolder,
    Bulk,
    Finished,
}

pub struct Plan {
    pub host: usize,
    pub request: Request,
    pub limit: Duration,
    /// The time until the next call.
    pub pause: Duration,
}

/// Writes and reads in turn on one host. Its results show whether that member serves.
pub struct Steady {
    host: usize,
    calls: u32,
}

impl Steady {
    pub fn new(host: usize) -> Steady {
        Steady { host, calls: 0 }
    }
}

impl Role for Steady {
    fn kind(&self) -> Kind {
        Kind::Steady
    }

    fn plan(&mut self, cluster: &Cluster, patience: Duration, random: &mut StdRng) -> Option<Plan> {
        cluster.machines[self.host].member()?;
        let key = format!("key/{}", random.random_range(0..4));
        let bytes = pick(random, &[0, 10, 10, 300, 2000, 20_000]);
        let request = match self.calls.is_multiple_of(2) {
            true => Request::put(
                &key,
                &format!("{}.{}{RANDOM_FILLING}{bytes}", self.host, self.calls),
            ),
            false => Request::get(&key),
        };
        Some(Plan {
            host: self.host,
            request,
            limit: patience,
            pause: cluster
                .climate
                .timeout
                .mul_f64(random.random_range(0.0..0.5)),
        })
    }

    fn learn(&mut self, _: &Outcome) {
        self.calls += 1;
    }
}

/// Puts without a condition, through a library that knows all hosts and repeats calls by itself.
#[derive(Default)]
pub struct Application {
    calls: usize,
}

impl Role for Application {
    fn kind(&self) -> Kind {
        Kind::Application
    }

    fn plan(&mut self, cluster: &Cluster, patience: Duration, _: &mut StdRng) -> Option<Plan> {
        self.calls += 1;
        let hosts = cluster.hosts();
        Some(Plan {
            host: hosts[self.calls % hosts.len()],
            request: Request::put("application", &self.calls.to_string()),
            limit: patience,
            pause: cluster.climate.timeout / 4,
        })
    }

    fn learn(&mut self, _: &Outcome) {}

    fn repeats(&self) -> bool {
        true
    }
}

/// Makes one call.
pub struct Once(pub Option<Plan>);

impl Role for Once {
    fn kind(&self) -> Kind {
        Kind::Finished
    }

    fn plan(&mut self, _: &Cluster, _: Duration, _: &mut StdRng) -> Option<Plan> {
        self.0.take()
    }

    fn learn(&mut self, _: &Outcome) {}
}

/// Grants a lease, puts a key with it, renews it for a while, and then revokes it or lets it expire.
pub struct LeaseHolder {
    id: i64,
    host: usize,
    step: LeaseStep,
    ttl: Duration,
}

#[derive(Clone, Copy)]
enum LeaseStep {
    Grant,
    Put,
    Renew,
    Revoke,
}

impl LeaseHolder {
    pub fn new(number: i64) -> LeaseHolder {
        LeaseHolder {
            id: number * 1_000_000,
            host: 0,
            step: LeaseStep::Grant,
            ttl: Duration::ZERO,
        }
    }
}

impl Role for LeaseHolder {
    fn kind(&self) -> Kind {
        Kind::LeaseHolder
    }

    fn plan(&mut self, cluster: &Cluster, patience: Duration, random: &mut StdRng) -> Option<Plan> {
        if matches!(self.step, LeaseStep::Renew) && random.random_bool(0.03) {
            self.step = pick(random, &[LeaseStep::Grant, LeaseStep::Revoke]);
        }
        if matches!(self.step, LeaseStep::Grant) {
            let any = pick(random, &cluster.hosts());
            self.host = pick(random, &[any, cluster.leader().unwrap_or(any)]);
            self.id += 1;
        }
        let id = self.id;
        let (request, limit) = match self.step {
            LeaseStep::Grant => (
                Request::LeaseGrant {
                    id,
                    ttl: pick(random, &[1, 1, 4]),
                },
                patience,
            ),
            LeaseStep::Put => (
                Request::put_with_lease(&format!("{LEASE_PREFIX}{id}"), "held", id),
                patience,
            ),
            LeaseStep::Renew => (Request::LeaseKeepAlive { id }, self.ttl / 3),
            LeaseStep::Revoke => (Request::LeaseRevoke { id }, patience),
        };
        Some(Plan {
            host: self.host,
            request,
            limit,
            pause: cluster
                .climate
                .timeout
                .mul_f64(random.random_range(0.1..0.5)),
        })
    }

    fn learn(&mut self, outcome: &Outcome) {
        let body = match outcome {
            Outcome::Ok(response) => Some(&response.body),
            _ => None,
        };
        self.step = match (self.step, body) {
            (_, Some(Body::LeaseGrant { ttl, .. })) => {
                self.ttl = Duration::from_secs(ttl.unsigned_abs());
                LeaseStep::Put
            }
            (_, Some(Body::LeaseKeepAlive { ttl: 0 })) => LeaseStep::Grant,
            (LeaseStep::Put, Some(_)) | (LeaseStep::Renew, _) => LeaseStep::Renew,
            _ => LeaseStep::Grant,
        };
    }
}

/// Writes large values as fast as it can, and compacts before it reaches the quota.
#[derive(Debug, Default)]
pub struct Bulk {
    pub host: usize,
    pub puts: u32,
    pub bytes: usize,
    pub compresses: bool,
}

impl Role for Bulk {
    fn kind(&self) -> Kind {
        if self.puts > 0 {
            Kind::Bulk
        } else {
            Kind::Finished
        }
    }

    fn plan(&mut self, cluster: &Cluster, patience: Duration, _: &mut StdRng) -> Option<Plan> {
        let member = cluster.machines[self.host]
            .member()
            .filter(|_| self.puts > 0)?;
        let store = member.state.store();
        let revision = store.revision();
        let filling = if self.compresses {
            ZERO_FILLING
        } else {
            RANDOM_FILLING
        };
        let label = format!("{}{filling}{}", now().as_millis(), self.bytes);
        let request =
            match store.logical_bytes() > QUOTA_BYTES / 3 && store.compact_revision() < revision {
                true => Request::Compact { revision },
                false => Request::put("bulk", &label),
            };
        Some(Plan {
            host: self.host,
            request,
            limit: patience,
            pause: Duration::ZERO,
        })
    }

    fn learn(&mut self, _: &Outcome) {
        self.puts = self.puts.saturating_sub(1);
    }
}
