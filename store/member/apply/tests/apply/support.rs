//! A test harness: an applier with its store, and functions that create entries.

use std::{path::Path, sync::Arc};

use bytes::Bytes;
use mainstay_apply::{
    AppliedState, Applier, ApplyError, ApplyOptions, CommittedEntry, EntryPayload, Error, Outcome,
    Reply, TenantOptions, Waiters,
};
use mainstay_auth::{Auth, Caller};
use mainstay_ids::MemberId;
use mainstay_lease::Leases;
use mainstay_mvcc::{Store, Writer, work::Uncounted};
use mainstay_proto::{
    entry::command::Body,
    etcdserverpb::{
        Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp,
        TxnRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
    },
    mvccpb::KeyValue,
    peer,
};
use prost::Message;

pub const MEMBER: MemberId = MemberId(7);

pub struct Harness {
    /// The quota that the harness writes into each entry. A negative value means no quota.
    pub quota_bytes: i64,
    pub applier: Applier,
    pub leases: Leases,
    pub auth: Auth,
    pub waiters: Waiters,
    pub applied_state: AppliedState,
    pub index: u64,
    pub term: u64,
    dir: Arc<tempfile::TempDir>,
}

fn open_store(dir: &Path) -> (Store, Writer) {
    let options = mainstay_mvcc::Options {
        checkpoint: false,
        cache: mainstay_mvcc::BlockCache::new(1 << 20),
        write_buffer_bytes: 4 << 20,
        ..mainstay_mvcc::Options::new(dir.join("store"))
    };
    Store::open(options).expect("a store")
}

impl Harness {
    pub fn new(quota_bytes: i64) -> Harness {
        Harness::open(
            Arc::new(tempfile::tempdir().expect("a directory")),
            quota_bytes,
        )
    }

    fn open(dir: Arc<tempfile::TempDir>, quota_bytes: i64) -> Harness {
        let (store, writer) = open_store(dir.path());
        let waiters = Waiters::default();
        let options = ApplyOptions {
            member_id: MEMBER,
            quota_bytes,
            long_delete_keys: 2,
            tenants: TenantOptions::default(),
        };
        let applier = Applier::open(options, store, writer, waiters.clone()).expect("an applier");
        let (applied_state, applied) = (applier.applied_state(), applier.applied().clone());
        let default = applied_state.default_tenant();
        let (leases, auth) = (default.leases.clone(), default.auth.clone());
        let (index, term) = (applied.index(), applied.term().max(1));
        Harness {
            quota_bytes,
            applier,
            leases,
            auth,
            waiters,
            applied_state,
            index,
            term,
            dir,
        }
    }

    /// Flushes, closes the store and opens it again.
    pub fn reopen(self, quota_bytes: i64) -> Harness {
        self.applied_state.store().flush().expect("a flush");
        let Harness {
            applier,
            leases,
            waiters,
            applied_state,
            dir,
            ..
        } = self;
        drop((applier, leases, waiters, applied_state));
        Harness::open(dir, quota_bytes)
    }

    pub fn entry(&mut self, request_id: u64, body: Body) -> CommittedEntry {
        self.entry_of(Caller::Member, request_id, body)
    }

    pub fn entry_of(&mut self, caller: Caller, request_id: u64, body: Body) -> CommittedEntry {
        self.entry_from(MEMBER, caller, request_id, body)
    }

    pub fn entry_from(
        &mut self,
        proposer: MemberId,
        caller: Caller,
        request_id: u64,
        body: Body,
    ) -> CommittedEntry {
        self.index += 1;
        let command = mainstay_apply::encode(proposer, request_id, caller, self.quota_bytes, body)
            .expect("the command is not nested too deeply");
        CommittedEntry {
            term: self.term,
            index: self.index,
            payload: EntryPayload::Command(command),
        }
    }

    /// Applies one command of a caller and returns the reply.
    pub fn reply_to(&mut self, caller: &Caller, body: Body) -> Reply {
        let mut waiter = self.waiters.register(0);
        let entry = self.entry_of(caller.clone(), 0, body);
        self.applier.apply(&[entry]).expect("an entry applies");
        complete(waiter.try_recv().expect("apply replies before it returns"))
    }

    /// Applies commands as one batch and returns the replies.
    pub fn apply_all(&mut self, bodies: Vec<Body>) -> Result<Vec<Reply>, Error> {
        Ok(self
            .apply_without_late_reads(bodies)?
            .into_iter()
            .map(complete)
            .collect())
    }

    pub fn apply_without_late_reads(&mut self, bodies: Vec<Body>) -> Result<Vec<Reply>, Error> {
        let waiters: Vec<_> = (0..bodies.len())
            .map(|n| self.waiters.register(n as u64))
            .collect();
        let entries: Vec<_> = bodies
            .into_iter()
            .enumerate()
            .map(|(request_id, body)| self.entry(request_id as u64, body))
            .collect();
        self.applier.apply(&entries)?;
        let reply = |mut waiter: tokio::sync::oneshot::Receiver<Reply>| {
            waiter.try_recv().expect("apply replies before it returns")
        };
        Ok(waiters.into_iter().map(reply).collect())
    }

    pub fn apply(&mut self, body: Body) -> Reply {
        self.apply_all(vec![body])
            .expect("the applier must not stop with an error")
            .remove(0)
    }

    pub fn ok(&mut self, body: Body) -> Outcome {
        self.apply(body).expect("the command must be accepted")
    }

    /// Applies a membership with these voters.
    pub fn set_members(&mut self, ids: &[u64]) {
        let node = |id: &u64| peer::Node {
            id: *id,
            ..peer::Node::default()
        };
        let membership = peer::Membership {
            configs: vec![peer::Voters { ids: ids.to_vec() }],
            nodes: ids.iter().map(node).collect(),
        };
        self.index += 1;
        let entry = CommittedEntry {
            term: self.term,
            index: self.index,
            payload: EntryPayload::Membership(membership.encode_to_vec().into()),
        };
        self.applier.apply(&[entry]).expect("a membership");
    }

    pub fn expect_refusal(&mut self, body: Body) -> ApplyError {
        self.apply(body).expect_err("the command must be refused")
    }

    pub fn revision(&self) -> i64 {
        self.applied_state.store().revision()
    }

    /// All current records.
    pub fn records(&self) -> Vec<KeyValue> {
        self.applied_state
            .store()
            .range(&range("\0", "\0"))
            .expect("a range")
            .kvs
    }
}

pub fn complete(reply: Reply) -> Reply {
    match reply? {
        Outcome::Incomplete(incomplete) => incomplete.complete(&Uncounted),
        outcome => Ok(outcome),
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub fn put_request(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: bytes(key),
        value: bytes(value),
        ..PutRequest::default()
    }
}

pub fn put(key: &str, value: &str) -> Body {
    Body::Put(put_request(key, value))
}

pub fn put_leased(key: &str, value: &str, lease: i64) -> Body {
    Body::Put(PutRequest {
        lease,
        ..put_request(key, value)
    })
}

pub fn delete(key: &str, range_end: &str) -> DeleteRangeRequest {
    let (key, range_end) = (bytes(key), bytes(range_end));
    DeleteRangeRequest {
        key,
        range_end,
        prev_kv: false,
    }
}

pub fn range(key: &str, range_end: &str) -> RangeRequest {
    let (key, range_end) = (bytes(key), bytes(range_end));
    RangeRequest {
        key,
        range_end,
        ..RangeRequest::default()
    }
}

pub fn grant(id: i64, ttl: i64) -> Body {
    Body::LeaseGrant(LeaseGrantRequest { ttl, id })
}

pub fn op(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

pub fn compare(
    key: &str,
    target: CompareTarget,
    result: CompareResult,
    union: TargetUnion,
) -> Compare {
    Compare {
        result: result as i32,
        target: target as i32,
        key: bytes(key),
        range_end: Bytes::new(),
        target_union: Some(union),
    }
}

pub fn txn(compare: Vec<Compare>, success: Vec<Request>, failure: Vec<Request>) -> TxnRequest {
    let ops = |requests: Vec<Request>| requests.into_iter().map(op).collect();
    TxnRequest {
        compare,
        success: ops(success),
        failure: ops(failure),
    }
}
