//! The Usage RPC: which prefixes fill the store, and which get its writes.
//!
//! Sizes come from the index. Writes come from the revisions that are added while the call waits. So no write has to
//! count anything.

mod tree;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use mainstay_mvcc::Store;
use mainstay_proto::admin::{self, PrefixUsage, StoreUsage, UsageRequest, UsageResponse};
use mainstay_proto::etcdserverpb::RangeRequest;
use tonic::Status;

use self::tree::{Shape, Tree};
use crate::context::Context;
use crate::error::Error;
use crate::store_limits::ReachedLimits;

const DEPTH_MAX: u32 = 16;
const MIN_PERCENT: std::ops::RangeInclusive<f64> = 0.1..=100.0;
const SAMPLE_TIME_MAX: Duration = Duration::from_secs(60);
/// The call reads at most this much of the new revisions, and assumes that the others are similar.
const SAMPLE_WRITES_MAX: usize = 100_000;
const SAMPLE_BYTES_MAX: usize = 64 << 20;

pub async fn usage(context: Arc<Context>, request: UsageRequest) -> Result<UsageResponse, Status> {
    let sample_time = Duration::from_millis(request.sample_milliseconds.into());
    let shape = shape(&request).filter(|_| sample_time <= SAMPLE_TIME_MAX);
    let shape = shape.ok_or(Error::InvalidUsageRequest)?;
    let before = context.store().revision();
    let stores_before: BTreeMap<_, _> = other_stores(&context)
        .map(|store| (store.id, store.revision))
        .collect();
    tokio::time::sleep(sample_time).await;
    let after = context.store().revision();
    let with_rate = |store: admin::Store| {
        let revisions = stores_before
            .get(&store.id)
            .map_or(0, |before| store.revision - before);
        StoreUsage {
            revisions_per_second: revisions as f64 / sample_time.as_secs_f64().max(0.001),
            store: Some(store),
        }
    };
    let stores = other_stores(&context).map(with_rate).collect();
    let (store_bytes, quota_bytes) = context.size_and_quota();
    let survey = move |store: &Store| {
        let writes = Writes::read(store, &request.prefix, before, after, sample_time)?;
        let mut tree = Tree::new(&request.prefix, shape);
        store.survey(&request.prefix, |key, usage| {
            let (count, bytes) = writes.by_key.get(key).copied().unwrap_or_default();
            let usage = PrefixUsage {
                keys: u64::from(usage.exists),
                bytes: usage.bytes,
                history_revisions: usage.history_records,
                history_bytes: usage.history_bytes,
                writes_per_second: count as f64 * writes.per_second,
                written_bytes_per_second: bytes as f64 * writes.per_second,
                ..PrefixUsage::default()
            };
            tree.add(key, &usage);
        });
        // A read fails if a snapshot has freed the index meanwhile.
        store
            .range(&RangeRequest {
                key: vec![0].into(),
                count_only: true,
                ..Default::default()
            })
            .map_err(Error::from)?;
        Ok(tree.finish())
    };
    Ok(UsageResponse {
        root: Some(context.scan(survey).await?),
        header: Some(context.header()),
        store_bytes,
        quota_bytes,
        stores,
    })
}

/// Only the default store sees the others.
fn other_stores(context: &Context) -> impl Iterator<Item = admin::Store> + use<> {
    let tenants = context.applied_state.tenants();
    let visible = tenants.others().filter(|_| context.tenant.is_default());
    let limits = ReachedLimits::new(context);
    Vec::from_iter(visible.map(|tenant| super::stores::describe(tenant, &limits))).into_iter()
}

/// `None` if a field is out of range.
fn shape(request: &UsageRequest) -> Option<Shape> {
    let separator = match *request.separator {
        [] => b'/',
        [byte] => byte,
        _ => return None,
    };
    let depth = if request.depth == 0 { 3 } else { request.depth };
    let percent = if request.min_percent == 0.0 {
        1.0
    } else {
        request.min_percent
    };
    (depth <= DEPTH_MAX && MIN_PERCENT.contains(&percent)).then_some(Shape {
        separator,
        depth: depth as usize,
        min_share: percent / 100.0,
    })
}

#[derive(Default)]
struct Writes {
    /// The number of writes and their bytes.
    by_key: BTreeMap<Vec<u8>, (usize, usize)>,
    /// Turns these numbers into rates.
    per_second: f64,
}

impl Writes {
    /// Counts the writes that raised the revision from `before` to `after` within `time`.
    fn read(
        store: &Store,
        prefix: &[u8],
        before: i64,
        after: i64,
        time: Duration,
    ) -> Result<Writes, Error> {
        let mut writes = Writes::default();
        let first = store.compact_revision().max(before + 1);
        let (mut last, mut count, mut bytes) = (first, 0, 0);
        if first > after || time.is_zero() {
            return Ok(writes);
        }
        let visited = store.visit_history(first, after, |change| {
            let size = change.kv.key.len() + change.kv.value.len();
            (last, count, bytes) = (change.revision, count + 1, bytes + size);
            if change.kv.key.starts_with(prefix) {
                let of_key = writes.by_key.entry(change.kv.key.to_vec()).or_default();
                *of_key = (of_key.0 + 1, of_key.1 + size);
            }
            match count < SAMPLE_WRITES_MAX && bytes < SAMPLE_BYTES_MAX {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        });
        match visited {
            // A compaction at this moment only makes the sample less exact.
            Ok(()) | Err(mainstay_mvcc::Error::Compacted) => {}
            Err(error) => return Err(error.into()),
        }
        let part_read = (last - first + 1) as f64 / (after - before) as f64;
        writes.per_second = 1.0 / (part_read * time.as_secs_f64());
        Ok(writes)
    }
}
