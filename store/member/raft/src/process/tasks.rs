//! Background tasks of a member. If one ends unexpectedly, the member has lost a necessary part,
//! for example its proposer, and must stop.

use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::AbortHandle;

/// A set of running tasks; clones share it. The tasks end with [`Tasks::stop`].
#[derive(Clone)]
pub struct Tasks(Arc<Inner>);

struct Inner {
    /// `None` after `stop`.
    running: Mutex<Option<Vec<AbortHandle>>>,
    failure: watch::Sender<Option<String>>,
}

/// Whether a task may end before the member stops.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Never,
    WhenDone,
}

impl Default for Tasks {
    fn default() -> Tasks {
        Tasks(Arc::new(Inner {
            running: Mutex::new(Some(Vec::new())),
            failure: watch::channel(None).0,
        }))
    }
}

impl Tasks {
    /// Starts a task that must run until the member stops.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.start(name, End::Never, task);
    }

    /// Starts a task that may finish, but must not panic.
    pub fn spawn_until_done(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.start(name, End::WhenDone, task);
    }

    /// Waits for the first failure and returns its description. A failure is a task that ended unexpectedly, or a call
    /// of `report_failure`.
    pub async fn wait_for_failure(&self) -> String {
        let mut failure = self.0.failure.subscribe();
        // Cannot fail: `self` owns the sender.
        let failure = failure.wait_for(Option::is_some).await.ok();
        let failure = failure.and_then(|failure| failure.clone());
        failure.unwrap_or_default()
    }

    /// Reports that the member must stop. Only the first reason counts.
    pub fn report_failure(&self, failure: String) {
        self.0.failure.send_if_modified(|first| {
            let is_first = first.is_none();
            first.get_or_insert(failure);
            is_first
        });
    }

    pub fn stop(&self) {
        let running = self.0.running.lock().take();
        for task in running.into_iter().flatten() {
            task.abort();
        }
    }

    fn start(&self, name: &'static str, end: End, task: impl Future<Output = ()> + Send + 'static) {
        let mut running = self.0.running.lock();
        let Some(running) = running.as_mut() else {
            return;
        };
        let guard = TaskGuard {
            name,
            end,
            done: false,
            tasks: self.clone(),
        };
        let task = tokio::spawn(async move {
            // The guard moves into the task, so it is dropped when the task ends.
            let mut guard = guard;
            task.await;
            guard.done = true;
        });
        running.retain(|task| !task.is_finished());
        running.push(task.abort_handle());
    }
}

/// Dropped when its task ends. Reports a failure if the task should not have ended.
struct TaskGuard {
    name: &'static str,
    end: End,
    done: bool,
    tasks: Tasks,
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        let how = match (self.done, self.end) {
            (true, End::WhenDone) => return,
            (true, End::Never) => "has ended",
            (false, _) if thread::panicking() => "has panicked",
            // Aborted by `stop`.
            (false, _) => return,
        };
        let failure = format!("background task {:?} {how}", self.name);
        self.tasks.report_failure(failure);
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    #[tokio::test]
    async fn a_task_that_ends_or_panics_is_reported() {
        let tasks = Tasks::default();
        tasks.spawn("lives", pending());
        tasks.spawn_until_done("done", async {});
        let result = timeout(Duration::from_millis(50), tasks.wait_for_failure()).await;
        assert!(result.is_err(), "{result:?}");
        tasks.spawn("ends", async {});
        let failure = timeout(TIMEOUT, tasks.wait_for_failure()).await.unwrap();
        assert_eq!(failure, "background task \"ends\" has ended");

        let tasks = Tasks::default();
        tasks.spawn_until_done("breaks", async { panic!("planted") });
        let failure = timeout(TIMEOUT, tasks.wait_for_failure()).await.unwrap();
        assert_eq!(failure, "background task \"breaks\" has panicked");
    }

    #[tokio::test]
    async fn stopped_tasks_are_not_reported_as_failures() {
        let tasks = Tasks::default();
        tasks.spawn("lives", pending());
        tokio::task::yield_now().await;
        tasks.stop();
        tasks.spawn("late", async {});
        let result = timeout(Duration::from_millis(50), tasks.wait_for_failure()).await;
        assert!(result.is_err(), "{result:?}");
    }
}
