//! Asks the name servers for one name.
//!
//! A name stands for several candidates, one for each search domain. The first candidate that has
//! records wins. Normally the first server is asked for one candidate after the other. If that
//! takes long or a query fails, all servers are asked for all candidates at once.

use std::sync::Arc;
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// How long only the first name server is asked.
const FIRST_SERVER_TIME: Duration = Duration::from_millis(150);

/// The records of one type; empty if a server said that there are none.
pub(super) type Answer = (RecordType, Vec<RData>);

/// Why a search has found no records.
pub(super) enum NotFound {
    /// The servers said that there are none.
    Denied,
    Failed(String),
}

#[derive(Debug, PartialEq)]
enum State {
    NotAsked,
    Waiting,
    /// Empty if the name exists, but has no records of this type.
    Answered(Vec<RData>),
    NoSuchName,
    Failed(String),
}

struct Query {
    candidate: usize,
    server: usize,
    kind: RecordType,
    state: State,
}

impl Query {
    fn is_open(&self) -> bool {
        matches!(self.state, State::NotAsked | State::Waiting)
    }

    fn records(&self) -> Option<&[RData]> {
        match &self.state {
            State::Answered(records) => Some(records),
            State::NoSuchName => Some(&[]),
            _ => None,
        }
    }
}

/// Calls `on_answers` whenever more is known about the records of the name. Returns when each type
/// is answered or has timed out.
pub(super) async fn search(
    servers: &[Arc<TokioResolver>],
    candidates: &[Name],
    kinds: &[RecordType],
    mut on_answers: impl FnMut(Vec<Answer>),
) -> Result<(), NotFound> {
    let mut search = Search::new(candidates.len(), servers.len(), kinds);
    let ask_all_at = Instant::now() + FIRST_SERVER_TIME;
    // Dropping the set ends the queries that are still running.
    let mut running = JoinSet::new();
    loop {
        let current = (0..candidates.len()).find(|candidate| !search.is_passed(*candidate));
        if let Some(result) = search.result(current, &mut on_answers) {
            return result;
        }
        for (number, query) in search.queries.iter_mut().enumerate() {
            let is_due = search.asks_all || (Some(query.candidate), query.server) == (current, 0);
            if is_due
                && query.state == State::NotAsked
                && let Some(server) = servers.get(query.server)
                && let Some(name) = candidates.get(query.candidate)
            {
                query.state = State::Waiting;
                let asking = ask(server.clone(), name.clone(), query.kind);
                running.spawn(async move { (number, asking.await) });
            }
        }
        tokio::select! {
            Some(Ok((number, state))) = running.join_next() => {
                search.asks_all |= matches!(state, State::Failed(_));
                if let Some(query) = search.queries.get_mut(number) {
                    query.state = state;
                }
            }
            () = sleep_until(ask_all_at), if !search.asks_all => search.asks_all = true,
            else => return Err(NotFound::Failed("the lookup was interrupted".to_owned())),
        }
    }
}

async fn ask(server: Arc<TokioResolver>, name: Name, kind: RecordType) -> State {
    match server.lookup(name, kind).await {
        Ok(found) => {
            // The answer can also contain the aliases that lead to the records.
            let records = found.answers().iter().map(|record| &record.data);
            let records = records.filter(|data| data.record_type() == kind);
            State::Answered(records.cloned().collect())
        }
        Err(error) if error.is_nx_domain() => State::NoSuchName,
        Err(error) if error.is_no_records_found() => State::Answered(Vec::new()),
        Err(error) => State::Failed(error.to_string()),
    }
}

struct Search<'a> {
    /// One for each candidate, server and type, in this order.
    queries: Vec<Query>,
    kinds: &'a [RecordType],
    candidates: usize,
    asks_all: bool,
}

impl<'a> Search<'a> {
    fn new(candidates: usize, servers: usize, kinds: &'a [RecordType]) -> Search<'a> {
        let mut queries = Vec::new();
        for candidate in 0..candidates {
            for server in 0..servers {
                queries.extend(kinds.iter().map(|kind| Query {
                    candidate,
                    server,
                    kind: *kind,
                    state: State::NotAsked,
                }));
            }
        }
        Search {
            queries,
            kinds,
            candidates,
            asks_all: false,
        }
    }

    fn of(&self, candidate: usize) -> impl Iterator<Item = &Query> {
        let queries = self.queries.iter();
        queries.filter(move |query| query.candidate == candidate)
    }

    /// The records of the first server that has some. Otherwise "none" counts as the answer only if
    /// no earlier server can still answer: a later one may not know the private names of a network.
    fn answer(&self, candidate: usize, kind: RecordType) -> Option<Answer> {
        let queries = || self.of(candidate).filter(|query| query.kind == kind);
        let found = queries().find_map(|query| query.records().filter(|it| !it.is_empty()));
        let in_order = queries().take_while(|query| !query.is_open());
        let records = found.or(in_order.filter_map(Query::records).next())?;
        Some((kind, records.to_vec()))
    }

    fn answers(&self, candidate: usize) -> Vec<Answer> {
        let kinds = self.kinds.iter();
        kinds
            .filter_map(|kind| self.answer(candidate, *kind))
            .collect()
    }

    fn has_records(&self, candidate: usize) -> bool {
        let mut answers = self.of(candidate).filter_map(Query::records);
        answers.any(|records| !records.is_empty())
    }

    /// Whether a server has said that the candidate has no records. After a while, the word of any
    /// server about the name or about the first type is enough.
    fn is_denied(&self, candidate: usize) -> bool {
        let denies = |query: &Query| {
            let is_first_kind = self.kinds.first() == Some(&query.kind);
            query.state == State::NoSuchName || (is_first_kind && query.records().is_some())
        };
        !self.has_records(candidate)
            && (self.answers(candidate).len() == self.kinds.len()
                || (self.asks_all && self.of(candidate).any(denies)))
    }

    /// Whether a later candidate may win.
    fn is_passed(&self, candidate: usize) -> bool {
        let has_failed = !self.has_records(candidate) && !self.of(candidate).any(Query::is_open);
        has_failed || self.is_denied(candidate)
    }

    /// Whether nothing more is to be expected about the candidate.
    fn is_settled(&self, candidate: usize) -> bool {
        self.kinds.iter().all(|kind| {
            let is_open = |query: &Query| query.kind == *kind && query.is_open();
            self.answer(candidate, *kind).is_some() || !self.of(candidate).any(is_open)
        })
    }

    /// Reports the records of `current`, the first candidate that is not passed. Returns the result
    /// if the search is over.
    fn result(
        &self,
        current: Option<usize>,
        on_answers: &mut impl FnMut(Vec<Answer>),
    ) -> Option<Result<(), NotFound>> {
        if let Some(candidate) = current {
            if !self.has_records(candidate) {
                return None;
            }
            on_answers(self.answers(candidate));
            return self.is_settled(candidate).then_some(Ok(()));
        }
        if !(0..self.candidates).all(|candidate| self.is_settled(candidate)) {
            return None;
        }
        let failure = self.queries.iter().find_map(|query| match &query.state {
            State::Failed(reason) if !self.is_denied(query.candidate) => Some(reason.clone()),
            _ => None,
        });
        Some(Err(failure.map_or(NotFound::Denied, NotFound::Failed)))
    }
}
