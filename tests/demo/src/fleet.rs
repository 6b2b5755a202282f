//! The three kinds of objects.

use mainstay_client::impl_resource;
use mainstay_client::resource::{Object, ObjectRef};
use serde::{Deserialize, Serialize};

/// Users write these: `mainstay put fleet/batches/blue 'jobs: 5'`. The status is the number of jobs that have a worker.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Batch {
    pub jobs: u16,
}

/// A child of a batch. The status is the worker that must run the job; `None` while no worker lives.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Job {
    pub number: u16,
}

/// Each worker process registers one, on a lease. The status is the number of jobs that it runs.
#[derive(Clone, Serialize, Deserialize)]
pub struct Worker {
    pub pid: u32,
}

impl_resource!(Batch, kind: "fleet/batches", status: usize, format: Yaml);
impl_resource!(Job, kind: "fleet/jobs", status: Option<ObjectRef>, format: Yaml);
impl_resource!(Worker, kind: "fleet/workers", status: usize, format: Yaml);

/// A worker that has lost its lease stops its jobs, and comes back with another reference.
pub fn worker_of(job: &Object<Job>) -> Option<ObjectRef> {
    job.status.clone().flatten()
}
