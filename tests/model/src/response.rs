//! The outcome of a request.

use serde::{Deserialize, Serialize};

use crate::key_value::KeyValue;

/// The three outcomes that a client can distinguish.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Ok(Response),
    /// The request was refused: it was not applied and never will be.
    Failed {
        code: String,
        message: String,
    },
    /// The request may have been applied, may be applied later, or may never be applied. Every error
    /// is of this kind unless the request was certainly refused.
    Unknown {
        message: String,
    },
}

/// A successful response with the revision of its header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    pub revision: i64,
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Body {
    Range {
        kvs: Vec<KeyValue>,
        more: bool,
        count: i64,
    },
    Put {
        prev_kv: Option<KeyValue>,
    },
    DeleteRange {
        deleted: i64,
        prev_kvs: Vec<KeyValue>,
    },
    Txn {
        succeeded: bool,
        responses: Vec<Body>,
    },
    Compact,
    LeaseGrant {
        id: i64,
        /// The granted TTL in seconds, which may be longer than requested.
        ttl: i64,
    },
    LeaseRevoke,
    LeaseKeepAlive {
        /// 0: the lease does not exist.
        ttl: i64,
    },
}

impl Body {
    /// Whether this response shows that a key changed. The response to a lease revoke never shows that,
    /// even if keys were deleted.
    #[must_use]
    pub fn wrote(&self) -> bool {
        match self {
            Body::Put { .. } => true,
            Body::DeleteRange { deleted, .. } => *deleted > 0,
            Body::Txn { responses, .. } => responses.iter().any(Body::wrote),
            _ => false,
        }
    }
}
