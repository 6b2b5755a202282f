//! Draws requests from the descriptors of the API. Most fields keep their default, so that most requests are valid; the others
//! get extreme values, and lists repeat one element.

use std::fmt;

use bytes::Bytes;
use mainstay_api::rights::{Method, RPCS, Rpc, RpcKind};
use prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::calls::Manner;
use super::data::LEASE;
use crate::support::reflect;

const DEPTH_MAX: usize = 5;
const OPEN_CALLS_MAX: usize = 21_000;
/// The test sends at most this much for one case.
const CASE_BYTES_MAX: usize = 200 << 20;

#[derive(Clone)]
pub struct Case {
    pub rpc: &'static Rpc,
    pub message: Bytes,
    /// How often a call sends the message.
    pub messages: usize,
    pub copies: usize,
    pub manner: Manner,
    text: std::sync::Arc<str>,
}

/// How often the RPC is drawn. A new RPC needs a place here.
fn weight(method: Method) -> u32 {
    use Method::*;
    match method {
        Txn => 300,
        Range | RangeStream | Watch | LeaseKeepAlive => 20,
        Put | DeleteRange | LeaseTimeToLive | Snapshot => 6,
        Compact | LeaseGrant | LeaseRevoke | LeaseLeases | Hash | HashKv | Usage | Top
        | Defragment => 2,
        Lock | Unlock | Campaign | Proclaim | Leader | Observe | Resign => 2,
        AuthEnable | AuthDisable | AuthStatus | Authenticate | UserAdd | UserGet | UserList
        | UserDelete | UserChangePassword | UserGrantRole | UserRevokeRole | RoleAdd | RoleGet
        | RoleList | RoleDelete | RoleGrantPermission | RoleRevokePermission => 1,
        Alarm | Status | MemberList | HealthCheck | HealthWatch | Reflection | ReflectionAlpha => 1,
        // A tenant may not call these.
        MemberAdd
        | MemberRemove
        | MemberUpdate
        | MemberPromote
        | MoveLeader
        | Downgrade
        | StoreCreate
        | StoreUpdate
        | StoreDelete
        | StoreList
        | StoreRestore
        | ReplicaAdd
        | ReplicaDeclare
        | ReplicaList
        | ReplicaSwitch
        | ReplicaForget
        | ArchiveChanges
        | ArchiveExport
        | ArchiveProve
        | MigrationDescribe
        | MigrationCheck
        | MigrationSetStandby
        | MigrationReplay
        | MigrationExportClosed => 1,
    }
}

fn one_of<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(random).expect("a choice")
}

impl Case {
    /// Open calls cost memory even if they send nothing. [`Case::draw`] seldom finds that, because few RPCs stay open.
    pub fn draw_open_calls(random: &mut StdRng, revision: i64) -> Case {
        loop {
            let case = Case::draw(random, revision);
            if case.copies == OPEN_CALLS_MAX && case.manner == Manner::Idle {
                return case;
            }
        }
    }

    pub fn draw(random: &mut StdRng, revision: i64) -> Case {
        let rpc = RPCS
            .choose_weighted(random, |rpc| weight(rpc.method))
            .expect("an RPC");
        let method = reflect::methods().find(|method| {
            method.parent_service().full_name() == rpc.service && method.name() == rpc.name
        });
        let mut filler = Filler {
            random,
            revision,
            text: String::new(),
        };
        let message = method.map(|method| filler.message(&method.input(), 0).encode_to_vec());
        let (message, text) = (Bytes::from(message.unwrap_or_default()), filler.text.into());
        let most = CASE_BYTES_MAX / (message.len() + 1000);
        let (messages, copies) = match rpc.kind {
            RpcKind::Bidi => one_of(
                random,
                &[(1, OPEN_CALLS_MAX), (1, 3000), (100, 100), (10_000, 2)],
            ),
            _ => (1, one_of(random, &[1, 1, 1, 1, 30, 300, 3000])),
        };
        let manner = one_of(
            random,
            &[
                Manner::Read,
                Manner::NeverRead,
                Manner::Cancel,
                Manner::Idle,
            ],
        );
        let messages = messages.min(most).max(1);
        Case {
            rpc,
            message,
            messages,
            copies: copies.min(most / messages),
            manner,
            text,
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Case {
            rpc,
            messages,
            copies,
            manner,
            text,
            ..
        } = self;
        write!(
            f,
            "{copies} calls of {} with {messages} messages, {manner:?}: {text:.1500}",
            rpc.name
        )
    }
}

struct Filler<'a> {
    random: &'a mut StdRng,
    revision: i64,
    /// Describes the message without its repetitions.
    text: String,
}

impl Filler<'_> {
    fn message(&mut self, descriptor: &MessageDescriptor, depth: usize) -> DynamicMessage {
        let mut message = DynamicMessage::new(descriptor.clone());
        let plain = descriptor
            .fields()
            .filter(|field| field.containing_oneof().is_none());
        let chosen = descriptor
            .oneofs()
            .filter_map(|oneof| Vec::from_iter(oneof.fields()).choose(self.random).cloned());
        self.text += "{ ";
        for field in Vec::from_iter(plain.chain(chosen)) {
            let probability = match field.name() {
                _ if field.containing_oneof().is_some() => 1.0,
                "key" | "name" | "ID" | "success" => 1.0,
                "range_end" | "perm" | "user" | "role" => 0.7,
                "compare" | "result" => 0.5,
                _ => 0.12,
            };
            if (depth < DEPTH_MAX || !field.is_list()) && self.random.random_bool(probability) {
                self.text += &format!("{}: ", field.name());
                message.set_field(&field, self.field(&field, depth));
            }
        }
        self.text += "} ";
        message
    }

    fn field(&mut self, field: &FieldDescriptor, depth: usize) -> Value {
        if !field.is_list() {
            return self.value(field, depth);
        }
        // With its first element, a list of the outer message has the most that `--max-txn-ops` allows.
        let count = one_of(
            self.random,
            if depth == 0 {
                &[0, 10, 127, 127]
            } else {
                &[0, 1, 10, 100]
            },
        );
        let first = (field.name() != "compare").then(|| self.value(field, depth));
        self.text += &format!("then {count} times ");
        let repeated = self.value(field, depth);
        let bytes = repeated.as_message().map_or(1, Message::encoded_len);
        Value::List(
            first
                .into_iter()
                .chain(vec![repeated; count.min((1 << 20) / bytes.max(1))])
                .collect(),
        )
    }

    fn value(&mut self, field: &FieldDescriptor, depth: usize) -> Value {
        let (random, revision) = (&mut *self.random, self.revision);
        let long = |random: &mut StdRng| "x".repeat(one_of(random, &[1, 100_000, 1_000_000]));
        let value = match (field.kind(), field.name()) {
            (Kind::Message(inner), _) => return Value::Message(self.message(&inner, depth + 1)),
            (Kind::Bytes, "range_end") => {
                Value::Bytes(one_of(random, &["\0", "\0", "l", "m"]).into())
            }
            (Kind::Bytes, "value") => Value::Bytes(long(random).into()),
            (Kind::Bytes, _) if random.random_bool(0.05) => Value::Bytes(long(random).into()),
            (Kind::Bytes, _) => {
                Value::Bytes(one_of(random, &["k", "k", "k0000001", "l", "v0000001", "z"]).into())
            }
            (Kind::String, _) if random.random_bool(0.2) => Value::String(long(random)),
            (Kind::String, _) => Value::String(one_of(random, &["a", "b"]).to_owned()),
            (Kind::Bool, _) => Value::Bool(true),
            (Kind::Enum(kind), _) => {
                Value::EnumNumber(random.random_range(0..kind.values().len() as i32))
            }
            (Kind::Int64, "ID" | "lease") => Value::I64(one_of(random, &[LEASE, LEASE, 0])),
            (Kind::Int64, _) => Value::I64(one_of(
                random,
                &[1, 2, revision - 1, revision, -1, i64::MAX],
            )),
            (Kind::Uint64, _) => Value::U64(one_of(random, &[1, u64::MAX])),
            (Kind::Uint32, _) => Value::U32(one_of(random, &[1, 16, u32::MAX])),
            _ => Value::default_value(&field.kind()),
        };
        self.text += &match &value {
            Value::Bytes(bytes) if bytes.len() > 20 => format!("{} bytes, ", bytes.len()),
            Value::String(text) if text.len() > 20 => format!("{} letters, ", text.len()),
            short => format!("{short:?}, "),
        };
        value
    }
}
