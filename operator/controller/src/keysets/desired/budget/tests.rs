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
    source_size: usize,
) -> Result<Arc<RenderedValues>, BudgetExceeded> {
    let mut reservation = budget.reserve(namespace);
    reservation.add_source(source_size)?;
    let desired = desired::render(&spec(keys), &sources(source_size), &mut reservation)?;
    assert!(desired.is_complete(), "{desired:?}");
    Ok(reservation.finish(Arc::new(desired)))
}

fn render_small_set(budget: &Arc<Budget>, namespace: &str) -> Arc<RenderedValues> {
    let keys = json!([{ "key": "a", "template": "{{ large }}" }, { "key": "b", "value": "1" }]);
    render(budget, namespace, &keys, 100).unwrap()
}

/// Returns `count` keys that differ only in their names.
fn many_keys(count: usize, fields: &Value) -> Value {
    let keys = (0..count).map(|at| {
        let mut key = fields.clone();
        key["key"] = json!(format!("k{at}"));
        key
    });
    keys.collect()
}

#[test]
fn a_set_over_its_limit_is_refused_and_others_are_not_affected() {
    let long_template = "{{ large }}".repeat(50);
    let cases = [
        (
            "one huge value",
            json!([{ "key": "a", "value": "x".repeat(5 * MIB) }]),
            1,
        ),
        (
            "many values of medium size",
            many_keys(1000, &json!({ "value": "x".repeat(8 * 1024) })),
            1,
        ),
        (
            "an entry that many keys repeat",
            many_keys(
                1000,
                &json!({ "from": { "configMap": { "name": "m", "key": "large" } } }),
            ),
            MIB / 2,
        ),
        (
            "a template that repeats a large entry",
            json!([{ "key": "a", "template": long_template }]),
            MIB / 10,
        ),
        (
            "many templates that repeat an entry",
            many_keys(1000, &json!({ "template": long_template })),
            1000,
        ),
        ("a ConfigMap that is too large", json!([]), 5 * MIB),
    ];
    let budget = Arc::new(Budget::default());
    let other_set = render_small_set(&budget, "other");
    for (what, keys, source_size) in cases {
        let error = render(&budget, "greedy", &keys, source_size).err();
        assert_eq!(error, Some(BudgetExceeded::Set(SET_BYTES_MAX)), "{what}");
        assert!(other_set.values().is_some(), "{what}");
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
    let error = loop {
        match render(&budget, "greedy", &keys, 1) {
            Ok(values) => rendered.push(values),
            Err(error) => break error,
        }
    };
    assert_eq!(error, BudgetExceeded::Namespace(NAMESPACE_BYTES_MAX));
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
    let values_in_use: Vec<_> = rendered
        .iter()
        .filter_map(|rendered| rendered.values())
        .collect();
    assert_eq!(
        render(&budget, "late", &keys, 1).err(),
        Some(BudgetExceeded::All)
    );
    drop(values_in_use);
    render(&budget, "late", &keys, 1).unwrap();
    drop(rendered);
    let usage = budget.usage.lock();
    assert_eq!((usage.in_memory, usage.namespaces.len()), (0, 0));
}
