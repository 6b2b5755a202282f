//! Protobuf reflection: messages whose field names and types can be read at run time. The generated
//! Rust types do not offer that.

use std::sync::LazyLock;

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor};

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(mainstay_proto::FILE_DESCRIPTORS);
    pool.expect("the build script of mainstay-proto writes the descriptors")
});

/// All RPCs of our `.proto` files.
pub fn methods() -> impl Iterator<Item = MethodDescriptor> {
    POOL.services()
        .flat_map(|service| Vec::from_iter(service.methods()))
}

/// The fields of a message of the package `etcdserverpb`.
pub fn descriptor(name: &str) -> MessageDescriptor {
    let descriptor = POOL.get_message_by_name(&format!("etcdserverpb.{name}"));
    descriptor.unwrap_or_else(|| panic!("there is no message {name}"))
}

/// Converts a message of the package `etcdserverpb` to a `DynamicMessage`. `name` is the name of the
/// message's type.
pub fn reflect(name: &str, message: &impl Message) -> DynamicMessage {
    let bytes = message.encode_to_vec();
    let message = DynamicMessage::decode(descriptor(name), bytes.as_slice());
    message.unwrap_or_else(|error| panic!("{name}: {error}"))
}
