//! The line of a write. It is made where the write is proposed, so it also covers locks and elections.

use mainstay_apply::Outcome;
use mainstay_auth::Caller;
use mainstay_logins::credentials::Credentials;
use mainstay_proto::entry::command::Body;
use mainstay_proto::etcdserverpb::request_op::Request;
use mainstay_proto::etcdserverpb::response_op::Response;
use mainstay_proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, TxnRequest, TxnResponse,
};
use tonic::Status;

use super::AuditLog;
use super::Scope;
use super::line::{Key, Line, escaped};

/// Dropping it before its end logs an unknown outcome.
pub struct AuditedWrite<'a> {
    log: &'a AuditLog,
    line: Line,
    /// `None` after the end.
    body: Option<Body>,
    has_put: bool,
}

impl<'a> AuditedWrite<'a> {
    /// `request_log.rs` logs the administrative requests.
    pub fn begin(
        log: &'a AuditLog,
        scope: Scope<'_>,
        credentials: &Credentials,
        caller: &Caller,
        body: &Body,
    ) -> Option<Box<AuditedWrite<'a>>> {
        let (method, request) = match body {
            Body::Put(_) => ("Put", None),
            Body::DeleteRange(_) => ("DeleteRange", None),
            Body::Txn(_) => ("Txn", None),
            Body::Compact(request) => ("Compact", Some(format!("revision:{}", request.revision))),
            Body::LeaseGrant(request) => (
                "LeaseGrant",
                Some(format!("lease:{:x} ttl:{}", request.id, request.ttl)),
            ),
            Body::LeaseRevoke(request) => ("LeaseRevoke", Some(format!("lease:{:x}", request.id))),
            _ => return None,
        };
        let line = Line {
            request,
            ..Line::new(scope, credentials, caller.name(), method)?
        };
        Some(Box::new(AuditedWrite {
            log,
            line,
            body: Some(body.clone()),
            has_put: false,
        }))
    }

    pub fn end(&mut self, result: &Result<Outcome, Status>) {
        self.line.end(result.as_ref().err());
        self.write(match result {
            Ok(Outcome::Incomplete(unread)) => Some(unread.outcome()),
            other => other.as_ref().ok(),
        });
    }

    fn write(&mut self, outcome: Option<&Outcome>) {
        let (header, deleted, txn) = match outcome {
            Some(Outcome::Put(response)) => (response.header, None, None),
            Some(Outcome::DeleteRange(response)) => (response.header, Some(response), None),
            Some(Outcome::Txn(response)) => (response.header, None, Some(response)),
            _ => (None, None, None),
        };
        match self.body.take() {
            None => return,
            Some(Body::Put(request)) => self.put(&request),
            Some(Body::DeleteRange(request)) => self.delete(&request, deleted),
            Some(Body::Txn(request)) => self.txn(&request, txn),
            Some(_) => {}
        }
        // Otherwise the header has the revision of another client's write.
        self.line.revision = header
            .filter(|_| self.has_put || self.line.deleted > Some(0))
            .map(|header| header.revision);
        if !self.line.keys.is_empty() || self.line.request.is_some() {
            self.log.add(&self.line);
        }
    }

    fn put(&mut self, request: &PutRequest) {
        self.has_put = true;
        if self.line.error.is_some()
            || !self
                .log
                .skipped_prefixes
                .iter()
                .any(|prefix| request.key.starts_with(prefix.as_bytes()))
        {
            self.line.add_key(|| Key::Put {
                put: escaped(&request.key),
            });
        }
    }

    fn delete(&mut self, request: &DeleteRangeRequest, response: Option<&DeleteRangeResponse>) {
        if let Some(response) = response {
            *self.line.deleted.get_or_insert(0) += response.deleted;
        }
        self.line.add_key(|| match request.range_end.is_empty() {
            true => Key::Delete {
                delete: escaped(&request.key),
            },
            false => Key::DeleteRange {
                delete: escaped(&request.key),
                until: escaped(&request.range_end),
            },
        });
    }

    /// Without a response, both branches count.
    fn txn(&mut self, request: &TxnRequest, response: Option<&TxnResponse>) {
        let branches = [(true, &request.success), (false, &request.failure)].into_iter();
        let taken = branches.filter(|(succeeds, _)| {
            response.is_none_or(|response| response.succeeded == *succeeds)
        });
        for (index, operation) in taken.flat_map(|(_, operations)| operations).enumerate() {
            match (
                &operation.request,
                response.and_then(|response| response.responses.get(index)?.response.as_ref()),
            ) {
                (Some(Request::RequestPut(put)), _) => self.put(put),
                (
                    Some(Request::RequestDeleteRange(delete)),
                    Some(Response::ResponseDeleteRange(deleted)),
                ) => self.delete(delete, Some(deleted)),
                (Some(Request::RequestDeleteRange(delete)), _) => self.delete(delete, None),
                (Some(Request::RequestTxn(txn)), Some(Response::ResponseTxn(inner))) => {
                    self.txn(txn, Some(inner))
                }
                (Some(Request::RequestTxn(txn)), _) => self.txn(txn, None),
                (Some(Request::RequestRange(_)) | None, _) => {}
            }
        }
    }
}

impl Drop for AuditedWrite<'_> {
    fn drop(&mut self) {
        self.write(None);
    }
}
