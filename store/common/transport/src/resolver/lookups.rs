//! Runs lookups in the background, and remembers the last answer for each name.
//!
//! A lookup continues when its caller gives up. So the next caller profits even from a name server
//! that is slower than every caller's timeout. The last answer is used only while a new one is late
//! or the servers fail. It is forgotten when a server says that the name does not exist.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hickory_resolver::proto::rr::{RData, RecordType};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};

use super::ResolveError;
use super::search::{Answer, NotFound, search};
use super::settings::Settings;

/// Maximum number of names that are remembered. The one that was used least recently is dropped.
const NAMES_MAX: usize = 1024;
/// Maximum number of lookups that run at the same time.
const RUNNING_MAX: usize = 1024;
/// A lookup without an answer after this time is logged. Members give up a connection after a
/// second, and must be able to tell why.
const SILENCE_MAX: Duration = Duration::from_millis(900);
/// Minimum time between two warnings about one name.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

type Question = (String, &'static [RecordType]);

pub(super) struct Lookups {
    known: Mutex<HashMap<Question, Known>>,
    running: Semaphore,
}

struct Known {
    records: Vec<RData>,
    used_at: Instant,
    warned_at: Option<Instant>,
}

/// What a lookup knows so far.
struct Progress {
    /// For each type the new answer, or else the previous one.
    records: Vec<RData>,
    /// Why there are no new records.
    error: Option<String>,
    is_done: bool,
}

/// A lookup that was started.
pub(super) struct Lookup {
    name: String,
    progress: watch::Receiver<Progress>,
}

impl Default for Lookups {
    fn default() -> Lookups {
        Lookups {
            known: Mutex::default(),
            running: Semaphore::new(RUNNING_MAX),
        }
    }
}

impl Lookups {
    pub fn start(
        self: &Arc<Self>,
        settings: &Arc<Settings>,
        name: &str,
        kinds: &'static [RecordType],
    ) -> Lookup {
        let question = (name.to_ascii_lowercase(), kinds);
        let (sender, progress) = watch::channel(Progress {
            records: self.with_known(&question, |known| known.records.clone()),
            error: None,
            is_done: false,
        });
        let (lookups, settings) = (self.clone(), settings.clone());
        tokio::spawn(async move {
            let result = lookups.run(&settings, &question, &sender).await;
            let error = result.err().map(|not_found| match not_found {
                NotFound::Denied => {
                    let none = kinds.iter().map(|kind| (*kind, Vec::new()));
                    lookups.update(&question, none.collect(), &sender);
                    "the name servers have no record of it".to_owned()
                }
                NotFound::Failed(reason) => {
                    lookups.warn(&question, &reason);
                    reason
                }
            });
            sender.send_modify(|progress| (progress.error, progress.is_done) = (error, true));
        });
        Lookup {
            name: name.to_owned(),
            progress,
        }
    }

    async fn run(
        &self,
        settings: &Settings,
        question: &Question,
        progress: &watch::Sender<Progress>,
    ) -> Result<(), NotFound> {
        let permit = self.running.try_acquire();
        let _permit =
            permit.map_err(|_| NotFound::Failed("too many lookups are running".into()))?;
        let candidates = settings.candidates(&question.0);
        let candidates = candidates.map_err(|error| NotFound::Failed(error.to_string()))?;
        let reported = Mutex::new(Vec::new());
        let on_answers = |mut answers: Vec<Answer>| {
            // Report each answer once. A later lookup may have found a newer one in the meantime.
            let mut reported = reported.lock();
            answers.retain(|answer| !reported.contains(answer));
            reported.extend(answers.iter().cloned());
            self.update(question, answers, progress);
        };
        let mut search = pin!(search(
            &settings.servers,
            &candidates,
            question.1,
            on_answers
        ));
        if let Ok(result) = timeout(SILENCE_MAX, &mut search).await {
            return result;
        }
        if reported.lock().is_empty() {
            self.warn(question, "the name servers do not respond in time");
        }
        search.await
    }

    fn update(&self, question: &Question, answers: Vec<Answer>, to: &watch::Sender<Progress>) {
        let records = self.with_known(question, |known| {
            for (kind, records) in answers {
                known.records.retain(|record| record.record_type() != kind);
                known.records.extend(records);
            }
            known.records.sort_by_key(|it| u16::from(it.record_type()));
            known.records.clone()
        });
        to.send_modify(|progress| progress.records = records);
    }

    fn warn(&self, question: &Question, reason: &str) {
        let last_answer = self.with_known(question, |known| {
            let is_recent = |at: Instant| at.elapsed() < WARNING_INTERVAL;
            (!known.warned_at.is_some_and(is_recent)).then(|| {
                known.warned_at = Some(Instant::now());
                let records: Vec<_> = known.records.iter().map(RData::to_string).collect();
                records.join(",")
            })
        });
        if let Some(last_answer) = last_answer {
            let (name, error) = (&question.0, lookup_error(&question.0, reason).to_string());
            tracing::warn!(name, error, last_answer, "name resolution failed");
        }
    }

    fn with_known<T>(&self, question: &Question, work: impl FnOnce(&mut Known) -> T) -> T {
        let mut all = self.known.lock();
        if all.len() >= NAMES_MAX && !all.contains_key(question) {
            // Names without records go first: they are of no use in an outage.
            let worth = |known: &Known| (!known.records.is_empty(), known.used_at);
            let least = all.iter().min_by_key(|(_, known)| worth(known));
            if let Some(least) = least.map(|(question, _)| question.clone()) {
                all.remove(&least);
            }
        }
        let used_at = Instant::now();
        let known = all.entry(question.clone()).or_insert(Known {
            records: Vec::new(),
            used_at,
            warned_at: None,
        });
        known.used_at = used_at;
        work(known)
    }
}

impl Lookup {
    pub fn is_done(&self) -> bool {
        self.progress.borrow().is_done
    }

    /// Waits for the end of the lookup, or after `patience` for any record.
    pub async fn records(&mut self, patience: Duration) -> Result<Vec<RData>, ResolveError> {
        self.wait(patience, |_| true).await;
        let progress = self.progress.borrow();
        if progress.records.is_empty() {
            let reason = progress.error.as_deref();
            return Err(lookup_error(
                &self.name,
                reason.unwrap_or("it has no records"),
            ));
        }
        Ok(progress.records.clone())
    }

    /// Whether the name has a record that matches. After `patience`, an earlier answer counts too.
    pub async fn finds(mut self, matches: impl Fn(&RData) -> bool, patience: Duration) -> bool {
        self.wait(patience, &matches).await;
        self.progress.borrow().records.iter().any(&matches)
    }

    async fn wait(&mut self, patience: Duration, is_enough: impl Fn(&RData) -> bool) {
        drop(timeout(patience, self.progress.wait_for(|it| it.is_done)).await);
        let is_ready = |it: &Progress| it.is_done || it.records.iter().any(&is_enough);
        drop(self.progress.wait_for(is_ready).await);
    }
}

fn lookup_error(name: &str, reason: &str) -> ResolveError {
    ResolveError::Lookup {
        name: name.to_owned(),
        reason: reason.to_owned(),
    }
}
