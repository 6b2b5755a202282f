//! What others do to the objects of a cluster: a policy refuses them, or other objects have the same names.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use mainstay_operator_api::condition::Reason;
use mainstay_operator_api::owner;

use crate::Step;
use crate::observed::Problem;
use crate::simulated::world::World;
use crate::step::{ObjectGroup, Part};

#[derive(Clone, Debug, Default)]
pub struct Interference {
    /// Objects that the API server refuses to write.
    pub refused: BTreeSet<ObjectGroup>,
    /// Objects that another controller changes back immediately.
    pub reverted: BTreeSet<ObjectGroup>,
    /// Parts for which somebody else has already created an object with the same name. The StatefulSet and the Secrets are
    /// not listed here: they use `Workload::foreign` and `TlsView::foreign`.
    pub foreign: BTreeSet<Part>,
}

impl World {
    pub fn is_foreign(&self, part: Part) -> bool {
        let workload = self.workload.as_ref();
        match part {
            Part::Workload => workload.is_some_and(|workload| workload.foreign),
            other => self.interference.foreign.contains(&other),
        }
    }

    /// Whether the operator fails to write these objects: they belong to somebody else, or a policy refuses them.
    fn write_fails(&self, objects: ObjectGroup) -> bool {
        let is_foreign = match objects {
            ObjectGroup::Part(part) => self.is_foreign(part),
            ObjectGroup::Secrets(plane) => self.tls.foreign.contains(&plane),
        };
        is_foreign || self.is_terminating || self.interference.refused.contains(&objects)
    }

    /// Whether these objects change when the operator writes them.
    pub fn can_change(&self, objects: ObjectGroup) -> bool {
        !self.write_fails(objects) && !self.interference.reverted.contains(&objects)
    }

    /// The result of a step, as the operator records it.
    pub fn outcome(&self, step: &Step) -> Result<(), Problem> {
        let objects = match step {
            Step::ChangeTls(step) => vec![ObjectGroup::Secrets(step.plane())],
            other => other.optional_objects(),
        };
        let mut objects = objects.into_iter();
        match objects.find(|objects| self.write_fails(*objects)) {
            None => Ok(()),
            Some(objects) => Err(Problem {
                reason: Reason::ApplyFailed,
                message: format!("cannot write {objects}"),
            }),
        }
    }

    pub fn foreign_objects(&self) -> Vec<Problem> {
        let parts = self.interference.foreign.iter();
        let parts = parts.map(|part| ObjectGroup::Part(*part));
        let secrets = self.tls.foreign.iter();
        let secrets = secrets.map(|plane| ObjectGroup::Secrets(*plane));
        let problems = parts.chain(secrets).map(|objects| Problem {
            reason: Reason::ObjectForeign,
            message: owner::foreign_object_message(
                &self.cluster.name,
                &objects.to_string(),
                &ObjectMeta::default(),
            ),
        });
        problems.collect()
    }
}
