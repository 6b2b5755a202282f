use std::collections::BTreeMap;

use mainstay_proto::etcdserverpb::{self as pb, compare, request_op, response_op};
use mainstay_proto::mvccpb::{Event, KeyValue};

use crate::compare::request::Request;

/// The canonical id of the member at position 0. The next members get the next ids.
pub const FIRST_MEMBER: u64 = 0xA000;
/// The canonical id of the first lease whose id the server has chosen. The next leases get the next ids.
pub const FIRST_LEASE: i64 = 0x6D00_0000_0000_0000;

/// Maps the real ids of one cluster to canonical ids. Requests contain canonical ids, so the same
/// request can be sent to two clusters with different ids.
#[derive(Clone, Debug, Default)]
pub struct Ids {
    pub cluster: u64,
    /// Real id and name of each member. The position in this list determines the canonical id.
    pub members: Vec<(u64, String)>,
    /// Real and canonical form of each URL.
    pub urls: Vec<(String, String)>,
    /// Canonical and real id of each lease with an id chosen by the server.
    pub leases: BTreeMap<i64, i64>,
}

impl Ids {
    /// Adds a lease with an id chosen by the server and returns the canonical id.
    pub fn add_lease(&mut self, real: i64) -> i64 {
        let canonical = FIRST_LEASE + self.leases.len() as i64;
        self.leases.insert(canonical, real);
        canonical
    }

    pub fn real_lease(&self, canonical: i64) -> i64 {
        self.leases.get(&canonical).copied().unwrap_or(canonical)
    }

    /// The canonical id of a lease.
    pub fn canonical_lease(&self, real: i64) -> i64 {
        let found = self.leases.iter().find(|(_, known)| **known == real);
        found.map_or(real, |(canonical, _)| *canonical)
    }

    pub fn real_member(&self, canonical: u64) -> u64 {
        let at = canonical.wrapping_sub(FIRST_MEMBER) as usize;
        self.members.get(at).map_or(canonical, |member| member.0)
    }

    /// Adds a new member after the others.
    pub fn add_member(&mut self, real: u64) {
        self.members.push((real, String::new()));
    }

    /// Translates canonical URLs to real ones.
    pub fn real_urls(&self, urls: &[String]) -> Vec<String> {
        let real = |url: &String| {
            let known = self.urls.iter().find(|(_, canonical)| canonical == url);
            known.map_or_else(|| url.clone(), |(real, _)| real.clone())
        };
        urls.iter().map(real).collect()
    }

    /// The canonical id of a member.
    pub fn canonical_member(&self, real: u64) -> u64 {
        let at = self.members.iter().position(|member| member.0 == real);
        at.map_or(real, |at| FIRST_MEMBER + at as u64)
    }

    /// The canonical name of a member that has started.
    pub fn member_name(&self, real: &str) -> Option<String> {
        let mut names = self.members.iter().map(|(_, name)| name);
        let at = names.position(|name| name == real && !real.is_empty())?;
        Some(format!("member-{at}"))
    }

    /// Replaces the ids in a text with names such as `member-0`, and the URLs with canonical ones. Removes repeated spaces.
    /// The ids can be decimal or hexadecimal.
    pub fn canonical_text(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (at, (real, _)) in self.members.iter().enumerate() {
            let name = format!("member-{at}");
            text = text
                .replace(&real.to_string(), &name)
                .replace(&format!("{real:x}"), &name);
        }
        let cluster = format!("{:x}", self.cluster);
        text = text
            .replace(&self.cluster.to_string(), "cluster")
            .replace(&cluster, "cluster");
        for (url, canonical) in &self.urls {
            text = text.replace(url.as_str(), canonical);
        }
        text.split(' ')
            .filter(|word| !word.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    }
}

/// A response with parts that may differ between servers. Normalising makes these parts equal, so
/// that only the other parts can cause a difference.
pub trait Normalise: std::fmt::Debug {
    fn normalise(&mut self, ids: &mut Ids);

    fn header(&self) -> Option<&pb::ResponseHeader>;

    /// Takes the remaining seconds of each lease out of the response. They depend on time, so they may differ slightly
    /// between servers.
    fn take_seconds_left(&mut self) -> Vec<i64> {
        Vec::new()
    }
}

/// Makes ids canonical and sets the term to 1. Zero stays zero, because a missing value must stay
/// visible.
fn normalise_header(header: &mut Option<pb::ResponseHeader>, ids: &Ids) {
    if let Some(header) = header {
        if header.cluster_id == ids.cluster && ids.cluster != 0 {
            header.cluster_id = 1;
        }
        header.member_id = ids.canonical_member(header.member_id);
        header.raft_term = header.raft_term.min(1);
    }
}

fn normalise_record(kv: &mut KeyValue, ids: &Ids) {
    kv.lease = ids.canonical_lease(kv.lease);
}

pub fn normalise_event(event: &mut Event, ids: &Ids) {
    for kv in [&mut event.kv, &mut event.prev_kv].into_iter().flatten() {
        normalise_record(kv, ids);
    }
}

macro_rules! normalise {
    ($($kind:ident |$it:ident, $ids:ident| $body:block)*) => { $(
        impl Normalise for pb::$kind {
            fn normalise(&mut self, $ids: &mut Ids) {
                normalise_header(&mut self.header, $ids);
                let $it = self;
                $body
            }

            fn header(&self) -> Option<&pb::ResponseHeader> {
                self.header.as_ref()
            }
        }
    )* };
}

normalise! {
    RangeResponse |it, ids| { it.kvs.iter_mut().for_each(|kv| normalise_record(kv, ids)); }
    PutResponse |it, ids| { it.prev_kv.iter_mut().for_each(|kv| normalise_record(kv, ids)); }
    DeleteRangeResponse |it, ids| { it.prev_kvs.iter_mut().for_each(|kv| normalise_record(kv, ids)); }
    TxnResponse |it, ids| {
        for op in &mut it.responses {
            match &mut op.response {
                Some(response_op::Response::ResponseRange(inner)) => inner.normalise(ids),
                Some(response_op::Response::ResponsePut(inner)) => inner.normalise(ids),
                Some(response_op::Response::ResponseDeleteRange(inner)) => inner.normalise(ids),
                Some(response_op::Response::ResponseTxn(inner)) => inner.normalise(ids),
                None => {}
            }
        }
    }
    CompactionResponse |_it, _ids| {}
    LeaseGrantResponse |it, ids| { it.id = ids.canonical_lease(it.id); }
    LeaseRevokeResponse |_it, _ids| {}
    LeaseKeepAliveResponse |it, ids| { it.id = ids.canonical_lease(it.id); }
    // The list is ordered by remaining time, which differs slightly between servers. So the list is
    // compared as a set here. A case of the suite `script` checks the order, with leases whose TTLs are very different.
    LeaseLeasesResponse |it, ids| {
        it.leases.iter_mut().for_each(|lease| lease.id = ids.canonical_lease(lease.id));
        it.leases.sort_by_key(|lease| lease.id);
    }
    MemberListResponse |it, ids| { normalise_members(&mut it.members, ids); }
    MemberAddResponse |it, ids| {
        it.member.iter_mut().for_each(|member| normalise_member(member, ids));
        normalise_members(&mut it.members, ids);
    }
    MemberRemoveResponse |it, ids| { normalise_members(&mut it.members, ids); }
    MemberUpdateResponse |it, ids| { normalise_members(&mut it.members, ids); }
    MemberPromoteResponse |it, ids| { normalise_members(&mut it.members, ids); }
    AlarmResponse |it, ids| {
        it.alarms.iter_mut().for_each(|alarm| alarm.member_id = ids.canonical_member(alarm.member_id));
        it.alarms.sort_by_key(|alarm| (alarm.member_id, alarm.alarm));
    }
    DefragmentResponse |_it, _ids| {}
    HashResponse |it, _ids| { it.hash = 0; }
    HashKvResponse |_it, _ids| {}
    MoveLeaderResponse |_it, _ids| {}
    DowngradeResponse |_it, _ids| {}
    WatchResponse |it, ids| { it.cancel_reason = ids.canonical_text(&it.cancel_reason); }
    StatusResponse |it, ids| {
        // Both servers must report a version 3.7.x. The storage version is not compared, because it is
        // missing in the first seconds after the start.
        if it.version.starts_with("3.7.") {
            it.version = "3.7".to_owned();
        }
        it.storage_version.clear();
        it.leader = u64::from(it.leader != 0);
        it.raft_index = it.raft_index.min(1);
        it.raft_term = it.raft_term.min(1);
        it.raft_applied_index = it.raft_applied_index.min(1);
        it.db_size = it.db_size.min(1);
        // Mainstay reports 0 for an empty store; etcd counts the pages of its file.
        it.db_size_in_use = 0;
        it.errors.iter_mut().for_each(|error| *error = ids.canonical_text(error));
        it.errors.sort();
    }
}

fn normalise_members(members: &mut [pb::Member], ids: &Ids) {
    members
        .iter_mut()
        .for_each(|one| normalise_member(one, ids));
    members.sort_by_key(|member| member.id);
}

fn normalise_member(member: &mut pb::Member, ids: &Ids) {
    member.id = ids.canonical_member(member.id);
    for url in member.peer_ur_ls.iter_mut().chain(&mut member.client_ur_ls) {
        *url = ids.canonical_text(url);
    }
    if let Some(name) = ids.member_name(&member.name) {
        member.name = name;
    }
}

impl Normalise for pb::LeaseTimeToLiveResponse {
    fn normalise(&mut self, ids: &mut Ids) {
        normalise_header(&mut self.header, ids);
        self.id = ids.canonical_lease(self.id);
        self.keys.sort();
    }

    fn header(&self) -> Option<&pb::ResponseHeader> {
        self.header.as_ref()
    }

    fn take_seconds_left(&mut self) -> Vec<i64> {
        if self.ttl > 0 {
            vec![std::mem::replace(&mut self.ttl, 1)]
        } else {
            Vec::new()
        }
    }
}

/// Replaces the canonical ids and URLs in a request with the real ones of one cluster.
pub fn with_real_ids(request: &Request, ids: &Ids) -> Request {
    let mut request = request.clone();
    match &mut request {
        Request::Put(put) => put.lease = ids.real_lease(put.lease),
        Request::Txn(txn) => use_real_lease_ids(txn, ids),
        Request::LeaseRevoke(revoke) => revoke.id = ids.real_lease(revoke.id),
        Request::LeaseTimeToLive(lease) => lease.id = ids.real_lease(lease.id),
        Request::LeaseKeepAlive(leases) => {
            for lease in leases {
                lease.id = ids.real_lease(lease.id);
            }
        }
        Request::MemberAdd(add) => add.peer_ur_ls = ids.real_urls(&add.peer_ur_ls),
        Request::MemberUpdate(update) => {
            update.id = ids.real_member(update.id);
            update.peer_ur_ls = ids.real_urls(&update.peer_ur_ls);
        }
        Request::MemberRemove(remove) => remove.id = ids.real_member(remove.id),
        Request::MemberPromote(promote) => promote.id = ids.real_member(promote.id),
        Request::Alarm(alarm) => alarm.member_id = ids.real_member(alarm.member_id),
        Request::MoveLeader(to) => to.target_id = ids.real_member(to.target_id),
        _ => {}
    }
    request
}

fn use_real_lease_ids(txn: &mut pb::TxnRequest, ids: &Ids) {
    for compare in &mut txn.compare {
        if let Some(compare::TargetUnion::Lease(lease)) = &mut compare.target_union {
            *lease = ids.real_lease(*lease);
        }
    }
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut op.request {
            Some(request_op::Request::RequestPut(put)) => put.lease = ids.real_lease(put.lease),
            Some(request_op::Request::RequestTxn(inner)) => use_real_lease_ids(inner, ids),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_ids_follow_the_order_of_appearance() {
        let mut ids = Ids::default();
        assert_eq!(ids.add_lease(77), FIRST_LEASE);
        assert_eq!(ids.add_lease(5), FIRST_LEASE + 1);
        assert_eq!(ids.real_lease(FIRST_LEASE + 1), 5);
        assert_eq!(ids.canonical_lease(77), FIRST_LEASE);
        assert_eq!(ids.canonical_lease(1234), 1234);
    }

    #[test]
    fn missing_header_fields_stay_missing() {
        let ids = Ids {
            cluster: 9,
            members: vec![(4, "m0".into())],
            ..Ids::default()
        };
        let mut full = Some(pb::ResponseHeader {
            cluster_id: 9,
            member_id: 4,
            revision: 7,
            raft_term: 3,
        });
        normalise_header(&mut full, &ids);
        let mut only_revision = Some(pb::ResponseHeader {
            revision: 7,
            ..Default::default()
        });
        normalise_header(&mut only_revision, &ids);
        assert_ne!(full, only_revision);
        assert_eq!(full.map(|header| header.member_id), Some(FIRST_MEMBER));
    }

    #[test]
    fn texts_get_canonical_ids_and_single_spaces() {
        let ids = Ids {
            cluster: 900,
            members: vec![(255, "m0".into())],
            ..Ids::default()
        };
        assert_eq!(
            ids.canonical_text("memberID:255  alarm:NOSPACE"),
            "memberID:member-0 alarm:NOSPACE"
        );
    }
}
