use tonic::{Code, Status};

use crate::compare::normalise::{Ids, Normalise};

/// Maximum difference between the remaining times of the same lease on two servers, in seconds.
const TTL_TOLERANCE: i64 = 2;

/// The result of a request, in a form that can be compared between two servers.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The normalised response, or code and text of the error.
    pub text: String,
    /// The remaining TTLs of the leases in the response. They may differ by [`TTL_TOLERANCE`].
    pub remaining_ttls: Vec<i64>,
    /// Revision of the response header, 0 without a header.
    pub revision: i64,
    /// Code and text of the error, if the request failed.
    pub error: Option<(Code, String)>,
    /// Canonical id of a granted lease, see [`Ids`].
    pub lease: i64,
}

impl Outcome {
    pub fn response<T: Normalise>(mut response: T, ids: &mut Ids) -> Self {
        response.normalise(ids);
        let remaining_ttls = response.take_seconds_left();
        Self {
            revision: response.header().map_or(0, |header| header.revision),
            text: format!("{response:?}"),
            remaining_ttls,
            ..Self::default()
        }
    }

    pub fn status(status: &Status, ids: &Ids) -> Self {
        let message = ids.canonical_text(status.message());
        let mut text = format!("error {:?} {message:?}", status.code());
        // etcd never attaches details to an error, so any details are a difference.
        if !status.details().is_empty() {
            text.push_str(" with details");
        }
        Self {
            text,
            error: Some((status.code(), message)),
            ..Self::default()
        }
    }

    pub fn plain(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            ..Self::default()
        }
    }

    pub fn succeeded(&self) -> bool {
        self.error.is_none()
    }

    pub fn equals(&self, other: &Self) -> bool {
        let is_near = |(a, b): (&i64, &i64)| a.abs_diff(*b) <= TTL_TOLERANCE as u64;
        let mut ttl_pairs = self.remaining_ttls.iter().zip(&other.remaining_ttls);
        self.text == other.text
            && self.remaining_ttls.len() == other.remaining_ttls.len()
            && ttl_pairs.all(is_near)
    }
}

/// Shortens a long text to the part around the first difference from `other`.
pub fn excerpt(text: &str, other: &str) -> String {
    const BEFORE: usize = 160;
    const LENGTH: usize = 700;
    if text.len() <= LENGTH {
        return text.to_owned();
    }
    let equal_bytes = text
        .bytes()
        .zip(other.bytes())
        .take_while(|(a, b)| a == b)
        .count();
    let start = equal_bytes.saturating_sub(BEFORE);
    let cut = text.bytes().skip(start).take(LENGTH).collect::<Vec<_>>();
    format!(
        "({} bytes, from {start}) …{}…",
        text.len(),
        String::from_utf8_lossy(&cut)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_remaining_ttls_may_differ_slightly() {
        let outcome = |text: &str, ttl| Outcome {
            text: text.to_owned(),
            remaining_ttls: vec![ttl],
            ..Outcome::default()
        };
        assert!(outcome("a", 100).equals(&outcome("a", 102)));
        assert!(!outcome("a", 100).equals(&outcome("a", 103)));
        assert!(!outcome("a", 100).equals(&outcome("b", 100)));
    }

    #[test]
    fn an_excerpt_shows_the_first_difference() {
        let long = "x".repeat(3000);
        let other = format!("{}y", "x".repeat(2000));
        assert!(excerpt(&long, &other).contains("from 1840"));
    }
}
