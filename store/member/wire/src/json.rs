//! Converts messages to JSON and back with the descriptors of the API, by the rules of protobuf.
//!
//! To JSON: field names as in the .proto files, no fields with the value zero, 64-bit numbers as
//! strings, enums by name, bytes as padded base64. From JSON: field names as in the .proto files or
//! in camelCase, numbers with or without quotes, standard or URL-safe base64 with or without padding,
//! enums by name or number. Unknown fields are ignored.

pub mod errors;
pub mod headers;
pub mod object_splitter;
mod writer;

use std::sync::LazyLock;

use bytes::{BufMut, Bytes, BytesMut};
use mainstay_proto::FILE_DESCRIPTORS;
use prost::Message;
use prost_reflect::{DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor};
use tonic::{Code, Status};

pub use self::writer::Writer;
use crate::grpc::PREFIX_BYTES;
use crate::shorten::shorten;

/// The descriptors of the API. If they were invalid, the gateway would answer every path with
/// "Not Found", and a test would fail.
static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(FILE_DESCRIPTORS).unwrap_or_default());

/// Accepts unknown fields and enum values, because newer clients can send them.
static DESERIALIZE_OPTIONS: LazyLock<DeserializeOptions> =
    LazyLock::new(|| DeserializeOptions::new().deny_unknown_fields(false));

/// The message types of one RPC.
#[derive(Clone, Debug)]
pub struct MessageTypes {
    pub request: MessageDescriptor,
    pub response: MessageDescriptor,
}

impl MessageTypes {
    pub fn of_method(service: &str, name: &str) -> Option<MessageTypes> {
        let service = POOL.get_service_by_name(service)?;
        let method = service.methods().find(|method| method.name() == name)?;
        Some(MessageTypes {
            request: method.input(),
            response: method.output(),
        })
    }
}

/// Converts a JSON object to a gRPC message with its prefix.
pub fn to_message(text: &[u8], message_type: MessageDescriptor) -> Result<Bytes, Status> {
    let mut json = serde_json::Deserializer::from_slice(text);
    let message =
        DynamicMessage::deserialize_with_options(message_type, &mut json, &DESERIALIZE_OPTIONS)
            .map_err(invalid_request)?;
    json.end().map_err(invalid_request)?;
    let length = message.encoded_len();
    let prefix = u32::try_from(length).map_err(invalid_request)?;
    let mut out = BytesMut::with_capacity(PREFIX_BYTES + length);
    out.put_u8(0);
    out.put_u32(prefix);
    message.encode(&mut out).map_err(invalid_request)?;
    Ok(out.freeze())
}

/// The error for an invalid request. An error of the JSON parser can quote names and values of any
/// length, so the error text is shortened.
pub fn invalid_request(error: impl std::fmt::Display) -> Status {
    let text = format!("json: {error}");
    Status::new(Code::InvalidArgument, shorten(&text))
}

#[cfg(test)]
mod tests {
    use mainstay_proto::etcdserverpb::{
        HashKvResponse, MemberListResponse, PutRequest, RangeRequest, RangeResponse,
        ResponseHeader, TxnRequest,
    };
    use mainstay_proto::mvccpb::KeyValue;
    use serde_json::{Value, json};

    use super::*;

    fn message_types(path: &str) -> MessageTypes {
        let (service, name) = path[1..].split_once('/').unwrap();
        MessageTypes::of_method(service, name).unwrap()
    }

    fn request<T: Message + Default>(path: &str, text: &str) -> Result<T, String> {
        let message = to_message(text.as_bytes(), message_types(path).request);
        let message = message.map_err(|status| status.message().to_owned())?;
        assert_eq!(message[0], 0);
        assert_eq!(message.len() - PREFIX_BYTES, usize::from(message[4]));
        Ok(T::decode(&message[PREFIX_BYTES..]).unwrap())
    }

    fn response(path: &str, message: &impl Message) -> Value {
        let mut writer = Writer::new(message_types(path).response, message.encoded_len());
        let mut text = Vec::new();
        writer
            .write(message.encode_to_vec().into(), &mut text)
            .unwrap();
        serde_json::from_slice(&text).unwrap()
    }

    const RANGE: &str = "/etcdserverpb.KV/Range";
    const PUT: &str = "/etcdserverpb.KV/Put";

    #[test]
    fn both_forms_of_names_and_numbers_are_read() {
        let expected = RangeRequest {
            key: "a".into(),
            range_end: "b".into(),
            limit: 7,
            sort_order: 2,
            ..Default::default()
        };
        for text in [
            r#"{"key":"YQ==","range_end":"Yg==","limit":7,"sort_order":"DESCEND"}"#,
            r#"{"key":"YQ","rangeEnd":"Yg","limit":"7","sortOrder":2,"new":{"x":[1]}}"#,
            r#"{"key":"YQ==","rangeEnd":"Yg","limit":7.0,"sort_order":2,"sort_target":"NEWER"}"#,
            r#"{"key":"YQ==","rangeEnd":"Yg","limit":7,"sort_order":2,"revision":null}"#,
        ] {
            assert_eq!(
                request::<RangeRequest>(RANGE, text).unwrap(),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn both_alphabets_of_base64_are_read() {
        for text in ["+/8=", "+/8", "-_8=", "-_8"] {
            let put: PutRequest = request(PUT, &format!(r#"{{"value":"{text}"}}"#)).unwrap();
            assert_eq!(&put.value[..], [0xfb, 0xff], "{text}");
        }
    }

    #[test]
    fn invalid_messages_are_refused() {
        for text in [
            "null",
            "[]",
            "7",
            r#"{"key":5}"#,
            r#"{"key":"Y"}"#,
            r#"{"key":"!!"}"#,
            r#"{"lease":"x"}"#,
            r#"{"lease":1.5}"#,
            r#"{"lease":9223372036854775808}"#,
            r#"{"prev_kv":"true"}"#,
            r#"{"key":"YQ==",}"#,
        ] {
            assert!(request::<PutRequest>(PUT, text).is_err(), "{text}");
        }
        let two_ops = r#"{"success":[{"request_put":{},"requestRange":{}}]}"#;
        assert!(request::<TxnRequest>("/etcdserverpb.KV/Txn", two_ops).is_err());
    }

    #[test]
    fn zeros_are_left_out_and_64_bit_numbers_are_strings() {
        let message = RangeResponse {
            header: Some(ResponseHeader {
                cluster_id: u64::MAX,
                revision: 3,
                ..Default::default()
            }),
            kvs: vec![KeyValue {
                key: vec![0xfb, 0xff].into(),
                lease: -1,
                ..Default::default()
            }],
            ..Default::default()
        };
        let expected = json!({
            "header": {"cluster_id": "18446744073709551615", "revision": "3"},
            "kvs": [{"key": "+/8=", "lease": "-1"}],
        });
        assert_eq!(response(RANGE, &message), expected);
        let hash = HashKvResponse {
            hash: 5,
            compact_revision: 6,
            ..Default::default()
        };
        assert_eq!(
            response("/etcdserverpb.Maintenance/HashKV", &hash),
            json!({"hash": 5, "compact_revision": "6"})
        );
    }

    #[test]
    fn names_are_those_of_the_proto_files() {
        let member = mainstay_proto::etcdserverpb::Member {
            id: 1,
            peer_ur_ls: vec!["http://a:1".to_owned()],
            ..Default::default()
        };
        let message = MemberListResponse {
            members: vec![member],
            ..Default::default()
        };
        assert_eq!(
            response("/etcdserverpb.Cluster/MemberList", &message),
            json!({"members": [{"ID": "1", "peerURLs": ["http://a:1"]}]})
        );
    }
}
