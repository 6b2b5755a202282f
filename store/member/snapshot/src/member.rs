//! Rows of the bucket `members`. The key is the member id in hexadecimal, and the value is JSON.

use mainstay_ids::MemberId;
use serde::{Deserialize, Deserializer, Serialize};

/// A member in etcd's JSON format. The fields are in the same order as in etcd, and empty fields are left out.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    pub id: MemberId,
    #[serde(rename = "peerURLs", deserialize_with = "or_null")]
    pub peer_urls: Vec<String>,
    #[serde(rename = "isLearner", skip_serializing_if = "std::ops::Not::not")]
    pub is_learner: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(
        rename = "clientURLs",
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "or_null"
    )]
    pub client_urls: Vec<String>,
}

/// Go writes an empty list as `null`.
fn or_null<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    Ok(Option::deserialize(input)?.unwrap_or_default())
}

impl Member {
    /// Key and value of this member's row.
    pub fn row(&self) -> Result<(Vec<u8>, Vec<u8>), serde_json::Error> {
        let key = self.id.to_string().into_bytes();
        Ok((key, serde_json::to_vec(self)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_equals_that_of_etcd() {
        let mut member = Member {
            id: MemberId(9685874076489904787),
            peer_urls: vec!["http://127.0.0.1:17380".into()],
            is_learner: false,
            name: "default".into(),
            client_urls: vec!["http://127.0.0.1:17379".into()],
        };
        let (key, value) = member.row().unwrap();
        assert_eq!(key, b"866b232794587293");
        let with_all_fields = r#"{"id":9685874076489904787,"peerURLs":["http://127.0.0.1:17380"],"name":"default","clientURLs":["http://127.0.0.1:17379"]}"#;
        assert_eq!(value, with_all_fields.as_bytes());
        member.is_learner = true;
        member.name.clear();
        member.client_urls.clear();
        let (_, value) = member.row().unwrap();
        let without_empty_fields =
            r#"{"id":9685874076489904787,"peerURLs":["http://127.0.0.1:17380"],"isLearner":true}"#;
        assert_eq!(value, without_empty_fields.as_bytes());
    }
}
