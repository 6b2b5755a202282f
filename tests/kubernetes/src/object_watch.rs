//! Follows the changes of one object with `kubectl get --watch`.

use std::io::BufReader;
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver, TryRecvError};

use anyhow::{Context, Result};
use serde_json::{Deserializer, Value};

use crate::kubectl::Kubectl;

/// A running `kubectl get --watch`. Dropping this value kills the kubectl process.
pub struct ObjectWatch {
    kubectl: Child,
    states: Receiver<Value>,
}

impl ObjectWatch {
    /// Starts the watch for `object`, such as `pod db-0`. The first state that it delivers is the object's current
    /// state. If the object does not exist, the watch waits until it is created.
    pub fn start(kubectl: &Kubectl, object: &str) -> Result<ObjectWatch> {
        let (kind, name) = object
            .split_once(' ')
            .context("expected a kind and a name")?;
        // Watch a list that has only this object. For a single object, kubectl first reads the object and then drops
        // the first event of its watch. So it would lose a change that happens between these two requests.
        let list = format!("{kind} --field-selector=metadata.name={name}");
        let mut command = kubectl.command(&format!("get {list} --watch -o=json"));
        let started = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
        let mut kubectl = started.context("cannot run kubectl")?;
        let output = kubectl.stdout.take().context("kubectl has no output")?;
        let (sender, states) = mpsc::channel();
        std::thread::spawn(move || {
            let states = Deserializer::from_reader(BufReader::new(output)).into_iter();
            let mut states = states.map_while(Result::ok);
            states.try_for_each(|state| sender.send(state))
        });
        Ok(ObjectWatch { kubectl, states })
    }

    /// The next state of the object, if it has arrived. `Disconnected` if the watch has ended.
    pub fn next(&self) -> Result<Value, TryRecvError> {
        self.states.try_recv()
    }
}

impl Drop for ObjectWatch {
    fn drop(&mut self) {
        // An error means that kubectl has already exited.
        let _ = self.kubectl.kill();
        let _ = self.kubectl.wait();
    }
}
