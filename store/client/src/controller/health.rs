//! The readiness and the metrics of all controllers of a manager.

use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Registry;

use super::metrics::encode_families;
use super::{Metrics, NotReady};

/// The readiness and the metrics of a [`Manager`](super::Manager).
#[derive(Clone, Debug)]
pub struct Health(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    caches: Result<(), NotReady>,
    /// Each controller has another name.
    controllers: Vec<(String, Metrics)>,
}

/// Sets the readiness of the caches. After it is dropped, the manager is not ready.
pub(super) struct Running(Health);

impl Running {
    pub(super) fn set(&self, readiness: Result<(), NotReady>) {
        self.0.0.lock().caches = readiness;
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.set(Err(NotReady::NotRunning));
    }
}

impl Health {
    pub(super) fn new() -> Health {
        Health(Arc::new(Mutex::new(State {
            caches: Err(NotReady::NotRunning),
            controllers: Vec::new(),
        })))
    }

    /// A manager is ready while its caches follow the store and [each controller is ready](Metrics::readiness).
    pub fn readiness(&self) -> Result<(), NotReady> {
        let state = self.0.lock();
        state.caches.clone()?;
        state
            .controllers
            .iter()
            .try_for_each(|(_, metrics)| metrics.readiness())
    }

    /// Adds the [metrics](Metrics) to `registry`, with the prefix `controller_`. The label `controller` has the
    /// [name](super::Controller::name) of each controller.
    pub fn register(&self, registry: &mut Registry) {
        registry
            .sub_registry_with_prefix("controller")
            .register_collector(Box::new(Named(self.clone())));
    }

    pub(super) fn running(&self) -> Running {
        Running(self.clone())
    }

    pub(super) fn add(&self, name: &str, metrics: Metrics) {
        // The encoder does not escape the value of a label.
        let name = name.replace(['"', '\\', '\n'], "_");
        let mut state = self.0.lock();
        let mut unique = name.clone();
        for number in 2.. {
            if state.controllers.iter().all(|(known, _)| *known != unique) {
                break;
            }
            unique = format!("{name}-{number}");
        }
        state.controllers.push((unique, metrics));
    }
}

#[derive(Debug)]
struct Named(Health);

impl Collector for Named {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let state = self.0.0.lock();
        let controllers = state
            .controllers
            .iter()
            .map(|(name, metrics)| (Some(name.as_str()), metrics));
        encode_families(&Vec::from_iter(controllers), encoder)
    }
}
