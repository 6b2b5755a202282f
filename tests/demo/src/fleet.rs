//! The three kinds of objects.

use mainstay_client::resource::{Object, Resource, Yaml};
use serde::{Deserialize, Serialize};

/// Users write these: `mainstay put fleet/batches/blue 'jobs: 5'`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Batch {
    pub jobs: u16,
}

impl Resource for Batch {
    const KIND: &'static str = "fleet/batches";
    /// The number of jobs that have a worker.
    type Status = usize;
    type Format = Yaml;
}

/// A child of a batch.
#[derive(Clone, Serialize, Deserialize)]
pub struct Job {
    pub number: u16,
}

impl Resource for Job {
    const KIND: &'static str = "fleet/jobs";
    /// The worker that must run the job. `None` while no worker lives.
    type Status = Option<WorkerId>;
    type Format = Yaml;
}

/// Each worker process registers one, on a lease.
#[derive(Clone, Serialize, Deserialize)]
pub struct Worker {
    pub pid: u32,
}

impl Resource for Worker {
    const KIND: &'static str = "fleet/workers";
    /// The number of jobs that it runs.
    type Status = usize;
    type Format = Yaml;
}

/// One registration of a worker. A worker that has lost its lease stops its jobs, and comes back with another create revision.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WorkerId {
    pub name: String,
    pub created: i64,
}

impl WorkerId {
    pub fn of(worker: &Object<Worker>) -> WorkerId {
        WorkerId {
            name: worker.name.clone(),
            created: worker.created,
        }
    }
}

pub fn worker_of(job: &Object<Job>) -> Option<WorkerId> {
    job.status.clone().flatten()
}
