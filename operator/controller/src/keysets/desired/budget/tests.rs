use bytes::Bytes;
use mainstay_operator_api::keyset::MainstayKeySetSpec;
use serde_json::{Value, json};

use super::*;
use crate::keysets::desired::{self, Kind, Source, Sources};

const MIB: usize = 1024 * 1024;

fn spec(keys: &Value) -> MainstayKeySetSpec {
    let from = json!({ "configMap": { "name": "m", "key": "large" } });
    serde_json::from_value(json!({
        "cluster": "db", "prefix": "p/", "keys": keys,
        "variables": [{ "name": "large", "from": from }],
    }))
    .unwrap()
}

/// A ConfigMap with one entry of this size.
fn sources(size: usize) -> Sources {
    let source = Source {
        kind: Kind::ConfigMap,
        name: "m".to_owned(),
    };
    let data = [("large".to_owned(), Bytes::from(vec![b'x'; size]))];
    [(source, Some(Arc::new(data.into())))].into()
}

/// Renders a set in the same way as a reconcile does.
fn render(
    budget: &Arc<Budget>,
    namespace: &str,
    keys: &Value,
    size: usize,
) -> Result<Arc<RenderedValues>, BudgetExceeded> {
    let mut reservation = budget.reserve(namespace);
    reservation.add_source(size)?;
    let desired = desired::render(&spec(keys), &sources(size), &mut reservation)?;
    assert!(desired.is_complete(), "{desired:?}");
    Ok(reservation.finish(Arc::new(desired)))
}

fn render_small_set(budget: &Arc<Budget>, namespace: &str) -> Arc<RenderedValues> {
    let keys = json!([{ "key": "a", "template": "{{ large }}" }, { "key": "b", "value": "1" }]);
    render(budget, namespace, &keys, 100).unwrap()
}

fn many(count: usize, template: &Value) -> Value {
    let keys = (0..count).map(|at| {
        let mut key = template.clone();
        key["key"] = json!(format!("k{at}"));
        key
    });
    keys.collect()
}

#[test]
fn a_set_over_its_limit_is_refused_and_others_are_not_affected() {
    let multiplied = "{{ large }}".repeat(50);
    let cases = [
        (
            "one huge value",
            json!([{ "key": "a", "value": "x".repeat(5 * MIB) }]),
            1,
        ),
        (
            "many values of medium size",
            many(1000, &json!({ "value": "x".repeat(8 * 1024) })),
            1,
        ),
        (
            "an entry that many keys repeat",
            many(
                1000,
                &json!({ "from": { "configMap": { "name": "m", "key": "large" } } }),
            ),
            MIB / 2,
        ),
        (
            "a template that repeats a large entry",
            json!([{ "key": "a", "template": multiplied }]),
            MIB / 10,
        ),
        (
            "many templates that repeat an entry",
            many(1000, &json!({ "template": multiplied })),
            1000,
        ),
        ("large objects", json!([]), 5 * MIB),
    ];
    let budget = Arc::new(Budget::default());
    let before = render_small_set(&budget, "other");
    for (what, keys, size) in cases {
        let refused = render(&budget, "greedy", &keys, size).err();
        assert_eq!(refused, Some(BudgetExceeded::Set(SET_BYTES_MAX)), "{what}");
        assert!(before.values().is_some(), "{what}");
        render_small_set(&budget, "other");
        // The refused set uses no memory now, so the same namespace can have a smaller one.
        render_small_set(&budget, "greedy");
    }
}

#[test]
fn a_namespace_over_its_limit_is_refused_and_others_are_not_affected() {
    let budget = Arc::new(Budget::default());
    let keys = json!([{ "key": "a", "value": "x".repeat(MIB) }]);
    let mut rendered = Vec::new();
    let refused = loop {
        match render(&budget, "greedy", &keys, 1) {
            Ok(more) => rendered.push(more),
            Err(excess) => break excess,
        }
    };
    assert_eq!(refused, BudgetExceeded::Namespace(NAMESPACE_BYTES_MAX));
    // Each set needs a little more than 1 MiB, and the limit is 8 MiB.
    assert_eq!(rendered.len(), 7);
    render(&budget, "other", &keys, 1).unwrap();
    // The memory of a deleted set is free again.
    rendered.pop();
    render(&budget, "greedy", &keys, 1).unwrap();
}

#[test]
fn unused_values_are_dropped_if_other_sets_need_the_memory() {
    let budget = Arc::new(Budget::default());
    let keys = json!([{ "key": "a", "value": "x".repeat(3 * MIB) }]);
    let rendered: Vec<Arc<RenderedValues>> = (0..20)
        .map(|at| render(&budget, &format!("n{at}"), &keys, 1).unwrap())
        .collect();
    assert!(budget.usage.lock().in_memory <= ALL_BYTES_MAX);
    let in_memory = |rendered: &Arc<RenderedValues>| rendered.cache.lock().values.is_some();
    assert!(!in_memory(&rendered[0]) && in_memory(&rendered[19]));
    // Values in use are never dropped, so there is no memory for another set.
    let used: Vec<_> = rendered
        .iter()
        .filter_map(|rendered| rendered.values())
        .collect();
    assert_eq!(
        render(&budget, "late", &keys, 1).err(),
        Some(BudgetExceeded::All)
    );
    drop(used);
    render(&budget, "late", &keys, 1).unwrap();
    drop(rendered);
    let usage = budget.usage.lock();
    assert_eq!((usage.in_memory, usage.namespaces.len()), (0, 0));
}
