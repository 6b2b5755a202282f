//! The rows that read keys: each form of a read, in several views of the data.

use anyhow::{Context, Result, bail};
use mainstay_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use mainstay_proto::etcdserverpb::request_op::Request;
use mainstay_proto::etcdserverpb::response_op::Response;
use mainstay_proto::etcdserverpb::{RangeRequest, RangeResponse};

use super::commands;
use super::data::{BATCH, Data, Keys, Stage};
use super::rows::Answer::{Grows, Same};
use super::rows::{Answer, Row, row};
use super::session::{Session, check};
use crate::{gateway, requests};

const PAGE: usize = 500;
const FEW: usize = 10;

/// The keys that a row reads, and the revision.
#[derive(Clone, Copy)]
pub struct View {
    name: &'static str,
    about: &'static str,
    stage: Stage,
    keys: fn(&Data) -> Keys,
    is_old: bool,
}

#[rustfmt::skip]
pub const NEWEST: View = View { name: "newest", about: "newest revision", stage: Stage::Written, keys: |data| data.pods, is_old: false };
#[rustfmt::skip]
const OLD: View = View { name: "old", about: "old revision", is_old: true, ..NEWEST };
#[rustfmt::skip]
const AFTER_PUTS: View = View { name: "old-puts", about: "old revision, after puts of other keys", stage: Stage::EventsWritten, ..OLD };
#[rustfmt::skip]
const AFTER_DELETES: View = View { name: "old-deletes", about: "old revision, after deletes of other keys", stage: Stage::EventsDeleted, ..OLD };
#[rustfmt::skip]
const DELETED: View = View { name: "old-deleted", about: "old revision of deleted keys", keys: |data| data.events, ..AFTER_DELETES };
#[rustfmt::skip]
pub const UNDER_VERSIONS: View = View { name: "old-versions", about: "old revision, under 30 later versions", stage: Stage::Rewritten, keys: |data| data.renewed, is_old: true };
#[rustfmt::skip]
const OVER_VERSIONS: View = View { name: "newest-versions", about: "newest of 31 versions", is_old: false, ..UNDER_VERSIONS };

const ALL_VIEWS: &[View] = &[
    NEWEST,
    OLD,
    AFTER_PUTS,
    AFTER_DELETES,
    DELETED,
    UNDER_VERSIONS,
    OVER_VERSIONS,
];
const MAIN_VIEWS: &[View] = &[NEWEST, AFTER_PUTS, UNDER_VERSIONS];

#[rustfmt::skip]
pub fn rows() -> Vec<Row> {
    let single_rows = vec![
        row("range.first-list", "first list at an old revision, under 30 later versions", Stage::Rewritten, Grows, async |session| list(session, UNDER_VERSIONS).await).once(),
        row("range.emptied", "list of a prefix whose keys are all deleted", Stage::EventsDeleted, Same, emptied_prefix),
        row("range.hot-key", "old version of a key with thousands of versions", Stage::Rewritten, Same, version_of_hot_key),
    ];
    let groups = [
        single_rows,
        in_views(ALL_VIEWS, "range.key", "one key", Same, one_key),
        in_views(ALL_VIEWS, "range.limit", "first ten keys", Same, first_keys),
        in_views(ALL_VIEWS, "range.page", "page of 500 keys", Same, one_page),
        in_views(ALL_VIEWS, "range.count", "`count_only`", Same, count),
        in_views(ALL_VIEWS, "range.keys", "list with `keys_only`", Grows, keys_only),
        in_views(ALL_VIEWS, "range.list", "list", Grows, list),
        in_views(MAIN_VIEWS, "range.pages", "list in pages of 500", Grows, all_pages),
        in_views(MAIN_VIEWS, "range.stream", "`RangeStream`", Grows, stream),
        in_views(MAIN_VIEWS, "range.descending", "last ten keys", Same, last_keys),
        in_views(MAIN_VIEWS, "range.sorted", "ten keys, sorted by revision", Grows, sorted),
        in_views(MAIN_VIEWS, "range.min-mod", "list with `min_mod_revision`", Grows, changed_last),
        in_views(MAIN_VIEWS, "range.max-create", "list with `max_create_revision`", Grows, created_first),
        in_views(MAIN_VIEWS, "txn.page", "page in a transaction", Same, page_in_txn),
        in_views(MAIN_VIEWS, "json.key", "one key as JSON", Same, json_key),
        in_views(MAIN_VIEWS, "json.page", "page as JSON", Same, json_page),
        in_views(MAIN_VIEWS, "command.get", "`mainstay get` of one key", Same, commands::get_key),
        in_views(&[OVER_VERSIONS, UNDER_VERSIONS], "command.list", "`mainstay get --prefix`", Grows, commands::get_prefix),
    ];
    groups.into_iter().flatten().collect()
}

fn in_views(
    views: &[View],
    name: &str,
    about: &str,
    answer: Answer,
    read: impl AsyncFn(&Session, View) -> Result<()> + Copy + 'static,
) -> Vec<Row> {
    let in_view = |&view: &View| {
        let name = format!("{name}.{}", view.name);
        let about = format!("{about}, {}", view.about);
        let work = async move |session: &mut Session| read(session, view).await;
        row(&name, &about, view.stage, answer, work)
    };
    views.iter().map(in_view).collect()
}

impl View {
    pub fn keys(self, session: &Session) -> Keys {
        (self.keys)(&session.data)
    }

    pub fn revision(self, session: &Session) -> Option<i64> {
        let old = session.data.old_revision(session.repetition);
        self.is_old.then_some(old)
    }

    fn one_key(self, session: &Session) -> RangeRequest {
        let keys = self.keys(session);
        RangeRequest {
            key: keys.key(session.pick(keys.count)),
            revision: self.revision(session).unwrap_or_default(),
            ..Default::default()
        }
    }

    pub fn all_keys(self, session: &Session) -> RangeRequest {
        let keys = self.keys(session);
        RangeRequest {
            key: keys.prefix.into(),
            range_end: keys.end(),
            ..self.one_key(session)
        }
    }

    /// The page that begins with the key of this number, and its number of keys.
    fn page(self, session: &Session, first: usize) -> (RangeRequest, usize) {
        let keys = self.keys(session);
        let request = RangeRequest {
            key: keys.key(first),
            limit: PAGE as i64,
            ..self.all_keys(session)
        };
        (request, PAGE.min(keys.count - first))
    }

    fn some_page(self, session: &Session) -> (RangeRequest, usize) {
        let pages = self.keys(session).count.div_ceil(PAGE);
        self.page(session, PAGE * session.pick(pages))
    }
}

async fn read(session: &Session, request: RangeRequest, keys: usize) -> Result<RangeResponse> {
    let response = session.kv().range(request).await?.into_inner();
    check("keys", response.kvs.len(), keys)?;
    Ok(response)
}

/// Reads the range of the view with the options that `change` sets.
async fn read_with(
    session: &Session,
    view: View,
    keys: usize,
    change: impl FnOnce(&mut RangeRequest),
) -> Result<RangeResponse> {
    let mut request = view.all_keys(session);
    change(&mut request);
    read(session, request, keys).await
}

pub async fn one_key(session: &Session, view: View) -> Result<()> {
    read(session, view.one_key(session), 1).await.map(drop)
}

async fn first_keys(session: &Session, view: View) -> Result<()> {
    let response = read_with(session, view, FEW, |request| request.limit = FEW as i64).await?;
    check("count", response.count as usize, view.keys(session).count)
}

async fn last_keys(session: &Session, view: View) -> Result<()> {
    let keys = view.keys(session);
    let response = read_descending(session, view, SortTarget::Key).await?;
    check("key", &response.kvs[0].key, &keys.key(keys.count - 1))
}

async fn sorted(session: &Session, view: View) -> Result<()> {
    let response = read_descending(session, view, SortTarget::Mod).await?;
    let newest = view.keys(session).last_revision;
    check("revision", response.kvs[0].mod_revision, newest)
}

async fn read_descending(session: &Session, view: View, by: SortTarget) -> Result<RangeResponse> {
    let sort = |request: &mut RangeRequest| {
        request.limit = FEW as i64;
        request.set_sort_order(SortOrder::Descend);
        request.set_sort_target(by);
    };
    read_with(session, view, FEW, sort).await
}

async fn one_page(session: &Session, view: View) -> Result<()> {
    let (request, keys) = view.some_page(session);
    read(session, request, keys).await.map(drop)
}

async fn all_pages(session: &Session, view: View) -> Result<()> {
    for first in (0..view.keys(session).count).step_by(PAGE) {
        let (request, keys) = view.page(session, first);
        read(session, request, keys).await?;
    }
    Ok(())
}

async fn count(session: &Session, view: View) -> Result<()> {
    let response = read_with(session, view, 0, |request| request.count_only = true).await?;
    check("count", response.count as usize, view.keys(session).count)
}

async fn keys_only(session: &Session, view: View) -> Result<()> {
    let keys = view.keys(session).count;
    read_with(session, view, keys, |request| request.keys_only = true).await?;
    Ok(())
}

pub async fn list(session: &Session, view: View) -> Result<()> {
    let keys = view.keys(session).count;
    read(session, view.all_keys(session), keys).await.map(drop)
}

async fn changed_last(session: &Session, view: View) -> Result<()> {
    let last = view.keys(session).last_revision;
    let filter = |request: &mut RangeRequest| request.min_mod_revision = last;
    read_with(session, view, BATCH, filter).await.map(drop)
}

async fn created_first(session: &Session, view: View) -> Result<()> {
    let first = view.keys(session).first_revision;
    let filter = |request: &mut RangeRequest| request.max_create_revision = first;
    read_with(session, view, BATCH, filter).await.map(drop)
}

async fn stream(session: &Session, view: View) -> Result<()> {
    let parts = session.kv().range_stream(view.all_keys(session)).await?;
    let (mut parts, mut keys) = (parts.into_inner(), 0);
    while let Some(part) = parts.message().await? {
        keys += part.range_response.context("an empty part")?.kvs.len();
    }
    check("keys", keys, view.keys(session).count)
}

async fn page_in_txn(session: &Session, view: View) -> Result<()> {
    let (request, keys) = view.some_page(session);
    let txn = requests::txn([], [Request::RequestRange(request)]);
    let mut responses = session.kv().txn(txn).await?.into_inner().responses;
    match responses.pop().and_then(|operation| operation.response) {
        Some(Response::ResponseRange(page)) => check("keys", page.kvs.len(), keys),
        other => bail!("wrong answer: expected a range, found {other:?}"),
    }
}

async fn json_key(session: &Session, view: View) -> Result<()> {
    let found = gateway::range(&session.endpoint(), &view.one_key(session))?;
    check("keys", found, 1)
}

async fn json_page(session: &Session, view: View) -> Result<()> {
    let (request, keys) = view.some_page(session);
    check("keys", gateway::range(&session.endpoint(), &request)?, keys)
}

async fn emptied_prefix(session: &mut Session) -> Result<()> {
    read_with(session, DELETED, 0, |request| request.revision = 0).await?;
    Ok(())
}

async fn version_of_hot_key(session: &mut Session) -> Result<()> {
    let hot = session.data.hot;
    let earlier_versions = session.pick(hot.count) as i64;
    let request = RangeRequest {
        key: hot.key(0),
        revision: hot.first_revision + earlier_versions,
        ..Default::default()
    };
    let response = read(session, request, 1).await?;
    check("version", response.kvs[0].version, earlier_versions + 1)
}
