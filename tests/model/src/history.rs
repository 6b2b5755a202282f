//! The recorded history of a run: one JSON line per operation, watcher, fault or member log.

use std::{
    fmt,
    io::{self, BufRead, Write},
};

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{
    key_value::{Event, is_default},
    request::Request,
    response::{Outcome, Response},
};

/// Everything that was recorded in a run. Times are monotonic nanoseconds since the start of the
/// run. One process measures all times, so they can be compared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    pub operations: Vec<Operation>,
    pub watchers: Vec<Watcher>,
    pub members: Vec<MemberLog>,
    pub faults: Vec<Fault>,
    /// The time at which the cluster had recovered from the last fault.
    pub end: u64,
}

/// One line of a history file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "record", rename_all = "snake_case")]
pub enum Record {
    Operation(Operation),
    Watcher(Watcher),
    Member(MemberLog),
    Fault(Fault),
    End { time: u64 },
}

/// One call of one client. A client has at most one call in flight.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    pub client: u32,
    /// Index of the member that was asked.
    pub member: u32,
    /// The time at which the call started.
    pub call: u64,
    /// The time at which the call returned.
    pub ret: u64,
    pub request: Request,
    pub outcome: Outcome,
}

/// One watch, from its creation to its end. When a client resumes a watch, it records a new
/// watcher.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watcher {
    pub client: u32,
    pub member: u32,
    pub key: String,
    pub range_end: String,
    /// 0: the watch starts at the current revision.
    pub start_revision: i64,
    pub prev_kv: bool,
    pub no_put: bool,
    pub no_delete: bool,
    pub replies: Vec<WatchReply>,
}

/// One response on a watch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchReply {
    pub time: u64,
    pub revision: i64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub created: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub canceled: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub compact_revision: i64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub events: Vec<Event>,
}

/// All events with `from <= revision <= through`, in the order in which one member reports them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberLog {
    pub member: u32,
    /// How the log was recorded: live during the run, or read again after the run.
    pub label: String,
    pub from: i64,
    pub through: i64,
    pub events: Vec<Event>,
}

/// An injected fault. Between `start` and `end`, it is possible that the cluster has no leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    pub kind: String,
    pub start: u64,
    pub end: u64,
}

#[derive(Debug, Error)]
pub enum HistoryError {
    #[error("cannot read the history: {0}")]
    Read(#[from] io::Error),
    #[error("line {line} is not a record: {source}")]
    Parse {
        line: usize,
        source: serde_json::Error,
    },
}

impl Operation {
    /// The response, if the operation is known to have succeeded.
    #[must_use]
    pub fn response(&self) -> Option<&Response> {
        match &self.outcome {
            Outcome::Ok(response) => Some(response),
            _ => None,
        }
    }

    #[must_use]
    pub fn is_unknown(&self) -> bool {
        matches!(self.outcome, Outcome::Unknown { .. })
    }
}

/// Client, member, time, request and outcome, for messages.
impl fmt::Display for Operation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "client {} on member {} at {:.3}..{:.3} s: {:?} -> {:?}",
            self.client,
            self.member,
            seconds(self.call),
            seconds(self.ret),
            self.request,
            self.outcome
        )
    }
}

impl Watcher {
    /// The revision of the last event or progress response, or 0.
    #[must_use]
    pub fn last_revision(&self) -> i64 {
        let revisions = self.replies.iter().map(|reply| match reply.events.last() {
            Some(event) => event.revision(),
            None if reply.is_progress() => reply.revision,
            None => 0,
        });
        revisions.max().unwrap_or(0)
    }
}

impl WatchReply {
    /// A response that only reports the watcher's progress.
    #[must_use]
    pub fn is_progress(&self) -> bool {
        self.events.is_empty() && !self.created && !self.canceled
    }
}

impl fmt::Display for MemberLog {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "member {} ({})", self.member, self.label)
    }
}

impl History {
    /// The operations that are known to have succeeded, with their responses.
    pub fn answered(&self) -> impl Iterator<Item = (&Operation, &Response)> {
        self.operations
            .iter()
            .filter_map(|operation| Some((operation, operation.response()?)))
    }

    /// The compactions that may have happened, with their revisions.
    pub fn compactions(&self) -> impl Iterator<Item = (i64, &Operation)> {
        let operations = self.operations.iter();
        operations.filter_map(|operation| match (&operation.request, &operation.outcome) {
            (_, Outcome::Failed { .. }) => None,
            (Request::Compact { revision }, _) => Some((*revision, operation)),
            _ => None,
        })
    }

    /// Writes one JSON object per line.
    ///
    /// # Errors
    /// Returns the errors of the writer.
    pub fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let records = (self.faults.iter().cloned().map(Record::Fault))
            .chain(self.operations.iter().cloned().map(Record::Operation))
            .chain(self.watchers.iter().cloned().map(Record::Watcher))
            .chain(self.members.iter().cloned().map(Record::Member))
            .chain([Record::End { time: self.end }]);
        for record in records {
            serde_json::to_writer(&mut *out, &record)?;
            out.write_all(b"\n")?;
        }
        Ok(())
    }

    /// Reads what [`History::write`] wrote.
    ///
    /// # Errors
    /// [`HistoryError::Parse`] names the first line that is not a record.
    pub fn read(input: impl BufRead) -> Result<History, HistoryError> {
        let mut history = History::default();
        for (index, line) in input.lines().enumerate() {
            let record = serde_json::from_str(&line?).map_err(|source| HistoryError::Parse {
                line: index + 1,
                source,
            })?;
            match record {
                Record::Operation(operation) => history.operations.push(operation),
                Record::Watcher(watcher) => history.watchers.push(watcher),
                Record::Member(member) => history.members.push(member),
                Record::Fault(fault) => history.faults.push(fault),
                Record::End { time } => history.end = time,
            }
        }
        Ok(history)
    }
}

/// Converts a time of the history to seconds, for use in messages.
pub(crate) fn seconds(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[test]
    fn a_written_history_reads_back_equal() {
        let history = samples::good();
        let mut file = Vec::new();
        history.write(&mut file).unwrap();
        assert_eq!(History::read(file.as_slice()).unwrap(), history);
    }

    #[test]
    fn the_error_names_the_broken_line() {
        let error = History::read(b"{\"record\":\"end\",\"time\":1}\n{\n".as_slice()).unwrap_err();
        let message = error.to_string();
        assert!(message.starts_with("line 2 is not a record"), "{message}");
    }
}
