//! Runs lookups in the background, and remembers the last answer for each name.
//!
//! A lookup continues when its caller gives up. So the next caller profits even from a name server
//! that is slower than every caller's timeout. The last answer is used only while a new one is late
//! or the servers fail. It is forgotten when a server says that the name does not exist.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::lookup::Lookup as Answer;
use hickory_resolver::net::NetError;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::ResolveError;
use super::settings::Settings;

/// How long only the first name server is asked.
const FIRST_SERVER_TIME: Duration = Duration::from_millis(150);
/// Maximum number of names that are remembered. The one that was used least recently is dropped.
const NAMES_MAX: usize = 1024;
/// Maximum number of lookups that run at the same time.
const RUNNING_MAX: usize = 1024;
/// A lookup without an answer after this time is logged. Members give up a connection after a
/// second, and must be able to tell why.
const SILENCE_MAX: Duration = Duration::from_millis(900);
/// Minimum time between two warnings about one name.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    /// Of IPv4 and IPv6.
    Addresses,
    Records(RecordType),
}

type Question = (String, Kind);

pub(super) struct Lookups {
    known: Mutex<HashMap<Question, Known>>,
    running: Semaphore,
}

struct Known {
    answer: Option<Answer>,
    used_at: Instant,
    warned_at: Option<Instant>,
}

/// A lookup that was started.
pub(super) struct Lookup {
    name: String,
    last_records: Vec<RData>,
    task: JoinHandle<Result<Vec<RData>, ResolveError>>,
}

pub(super) struct Found {
    pub records: Vec<RData>,
    /// Whether this is the last answer, and the new one is still missing.
    pub is_provisional: bool,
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
    pub fn start(self: &Arc<Self>, settings: &Arc<Settings>, name: &str, kind: Kind) -> Lookup {
        let question = (name.to_ascii_lowercase(), kind);
        let (lookups, settings) = (self.clone(), settings.clone());
        Lookup {
            name: name.to_owned(),
            last_records: self.with_known(&question, |known| known.records()),
            task: tokio::spawn(async move { lookups.run(&settings, &question).await }),
        }
    }

    async fn run(
        &self,
        settings: &Settings,
        question: &Question,
    ) -> Result<Vec<RData>, ResolveError> {
        let reason = match self.renew(settings, question).await {
            Ok(answer) => {
                self.with_known(question, |known| known.answer = answer);
                "the name servers have no record of it".to_owned()
            }
            Err(error) => {
                self.warn(question, &error.to_string());
                error.to_string()
            }
        };
        let records = self.with_known(question, |known| known.records());
        match records.is_empty() {
            true => Err(lookup_error(&question.0, &reason)),
            false => Ok(records),
        }
    }

    /// `None` if the name has no records.
    async fn renew(
        &self,
        settings: &Settings,
        question: &Question,
    ) -> Result<Option<Answer>, NetError> {
        let permit = self.running.try_acquire();
        let _permit = permit.map_err(|_| NetError::from("too many lookups are running"))?;
        let mut asking = pin!(ask(&settings.servers, question.0.parse()?, question.1));
        let answer = match timeout(SILENCE_MAX, &mut asking).await {
            Ok(answer) => answer?,
            Err(_) => {
                self.warn(question, "the name servers do not respond in time");
                asking.await?
            }
        };
        // hickory reports only the result for the last search domain. The query for the domain of the last answer may
        // have failed, and then that answer must stay.
        if answer.is_none()
            && let Some(last) = self.with_known(question, |known| known.answer.clone())
        {
            ask(&settings.servers, last.query().name().clone(), question.1).await?;
        }
        Ok(answer)
    }

    fn warn(&self, question: &Question, reason: &str) {
        let last_answer = self.with_known(question, |known| {
            let is_recent = |at: Instant| at.elapsed() < WARNING_INTERVAL;
            (!known.warned_at.is_some_and(is_recent)).then(|| {
                known.warned_at = Some(Instant::now());
                let records: Vec<_> = known.records().iter().map(RData::to_string).collect();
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
            let worth = |known: &Known| (known.answer.is_some(), known.used_at);
            let least = all.iter().min_by_key(|(_, known)| worth(known));
            if let Some(least) = least.map(|(question, _)| question.clone()) {
                all.remove(&least);
            }
        }
        let used_at = Instant::now();
        let known = all.entry(question.clone()).or_insert(Known {
            answer: None,
            used_at,
            warned_at: None,
        });
        known.used_at = used_at;
        work(known)
    }
}

impl Known {
    /// Without the aliases that lead to the records.
    fn records(&self) -> Vec<RData> {
        let records = self.answer.iter().flat_map(Answer::answers);
        let records = records.filter(|record| record.record_type() != RecordType::CNAME);
        records.map(|record| record.data.clone()).collect()
    }
}

impl Lookup {
    /// Waits for the new answer. After `patience`, returns the last answer if one of its records `is_enough`.
    pub async fn records(
        self,
        patience: Duration,
        is_enough: impl Fn(&RData) -> bool,
    ) -> Result<Found, ResolveError> {
        let (records, is_provisional) = tokio::select! {
            biased;
            ended = self.task => {
                (ended.map_err(|error| lookup_error(&self.name, &error.to_string()))??, false)
            }
            () = sleep(patience), if self.last_records.iter().any(is_enough) => (self.last_records, true),
        };
        Ok(Found {
            records,
            is_provisional,
        })
    }
}

/// The first answer that has records, or `None` if the name has none. A later server cannot overrule a slow one by
/// denying the name, because it may not know the private names of a network.
///
/// One hickory resolver for all servers would give up at the first SERVFAIL, even if another server works.
async fn ask(
    servers: &[TokioResolver],
    name: Name,
    kind: Kind,
) -> Result<Option<Answer>, NetError> {
    // Dropping the set ends the queries that are still running.
    let mut running = JoinSet::new();
    for (index, server) in servers.iter().cloned().enumerate() {
        let (name, is_first) = (name.clone(), index == 0);
        running.spawn(async move {
            if !is_first {
                sleep(FIRST_SERVER_TIME).await;
            }
            let result = match kind {
                Kind::Addresses => server.lookup_ip(name).await.map(Answer::from),
                Kind::Records(kind) => server.lookup(name, kind).await,
            };
            (is_first, result)
        });
    }
    let mut outcome = Err(NetError::from("the lookup was interrupted"));
    while let Some(Ok((is_first, result))) = running.join_next().await {
        match result {
            Ok(answer) => return Ok(Some(answer)),
            Err(error) if !error.is_no_records_found() => outcome = outcome.or(Err(error)),
            Err(_) if is_first => return Ok(None),
            Err(_) => outcome = Ok(None),
        }
    }
    outcome
}

fn lookup_error(name: &str, reason: &str) -> ResolveError {
    ResolveError::Lookup {
        name: name.to_owned(),
        reason: reason.to_owned(),
    }
}
