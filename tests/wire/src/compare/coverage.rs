use std::collections::BTreeMap;
use std::slice;

use prost_reflect::{DynamicMessage, Kind, ReflectMessage, Value};

use crate::compare::outcome::Outcome;
use crate::compare::request::{Metadata, Op, Request};

/// Counts which fields, values and errors the requests of a run covered.
#[derive(Debug, Default)]
pub struct Coverage {
    /// The count for each covered name, such as `PutRequest.key` or `Compare EQUAL LEASE`.
    hits: BTreeMap<String, u64>,
}

impl Coverage {
    pub fn observe(&mut self, op: &Op, outcome: &Outcome) {
        if let Some((code, text)) = &outcome.error {
            self.hit(format!("error {code:?}: {}", without_sizes(text)));
        }
        if op.metadata != Metadata::None {
            self.hit(format!("metadata {:?}", op.metadata));
        }
        if let Request::Raw { path, .. } = &op.request {
            self.hit(format!("raw {path}"));
        }
        if let Some(message) = op.request.message() {
            match &op.request {
                // A `RangeStream` has the same request message as a `Range`.
                Request::RangeStream(_) => self.count("RangeStream", &message),
                _ => self.count(message.descriptor().name(), &message),
            }
        }
    }

    /// Counts the fields of a message that differ from their defaults, and does the same for nested
    /// messages. Also counts the value of each enum field, and the combination of all these values.
    fn count(&mut self, kind: &str, message: &DynamicMessage) {
        let mut combination = kind.to_owned();
        for field in message.descriptor().fields() {
            let name = format!("{kind}.{}", field.name());
            let value = message.get_field(&field);
            let values = value.as_list().unwrap_or(slice::from_ref(&*value));
            if let Kind::Enum(enum_type) = field.kind() {
                for number in values.iter().filter_map(Value::as_enum_number) {
                    let known = enum_type.get_value(number);
                    let choice =
                        known.map_or("unknown".to_owned(), |known| known.name().to_owned());
                    self.hit(format!("{name}={choice}"));
                    combination.push_str(&format!(" {choice}"));
                }
            }
            if message.has_field(&field) {
                for inner in values.iter().filter_map(Value::as_message) {
                    self.count(inner.descriptor().name(), inner);
                }
                self.hit(name);
            }
        }
        for oneof in message.descriptor().oneofs() {
            if !oneof.fields().any(|field| message.has_field(&field)) {
                self.hit(format!("{kind} without {}", oneof.name()));
            }
        }
        self.hit(combination);
    }

    fn hit(&mut self, name: String) {
        *self.hits.entry(name).or_default() += 1;
    }

    /// The required names that were not covered.
    pub fn missing<'a>(&self, required: &'a [String]) -> Vec<&'a str> {
        let names = required.iter().map(String::as_str);
        names
            .filter(|name| !self.hits.contains_key(*name))
            .collect()
    }

    /// All covered names with their counts.
    pub fn report(&self) -> String {
        let hits = self.hits.iter();
        let lines = hits.map(|(name, count)| format!("  {count:>7}  {name}"));
        lines.collect::<Vec<_>>().join("\n")
    }
}

/// Removes sizes from an error text, because they differ between requests.
fn without_sizes(text: &str) -> String {
    match text.split_once("larger than max (") {
        Some((head, _)) => format!("{head}larger than max"),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb as pb;

    use super::*;
    use crate::compare::required_coverage::required_names;

    fn observe(request: Request) -> Coverage {
        let mut coverage = Coverage::default();
        coverage.observe(&Op::new(request), &Outcome::default());
        coverage
    }

    #[test]
    fn fields_with_default_values_do_not_count() {
        let coverage = observe(Request::Put(pb::PutRequest {
            key: "a".into(),
            prev_kv: true,
            ..pb::PutRequest::default()
        }));
        let required = ["key", "prev_kv", "lease"].map(|field| format!("PutRequest.{field}"));
        assert_eq!(coverage.missing(&required), ["PutRequest.lease"]);
    }

    #[test]
    fn requests_inside_a_txn_and_their_enums_count() {
        let coverage = observe(Request::Txn(pb::TxnRequest {
            compare: vec![pb::Compare {
                target: 4,
                ..pb::Compare::default()
            }],
            success: vec![pb::RequestOp::default()],
            ..pb::TxnRequest::default()
        }));
        let required = required_names();
        let missing = coverage.missing(&required);
        for covered in [
            "TxnRequest.success",
            "Compare EQUAL LEASE",
            "Compare without target_union",
            "RequestOp without request",
        ] {
            assert!(!missing.contains(&covered), "{covered}");
        }
        assert!(missing.contains(&"Compare EQUAL MOD"));
    }
}
