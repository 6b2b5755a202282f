//! The wire formats: etcd's v3 API, the messages between our members, and the contents of log
//! entries. The types are generated from the .proto files of this crate.
//!
//! This crate contains no logic. `store/member/api` handles the requests, and `store/member/apply` executes the
//! commands.
//!
//! Fields of type `bytes` are [`bytes::Bytes`] and may be slices of a network buffer. If you keep
//! such a field after the request has ended, copy it, because a slice keeps the whole buffer in memory.

// For the generated code.
#![allow(clippy::all)]

mod archive;
pub mod error_code;
pub mod fields;
mod load;
mod migration;
pub mod phases;
mod secret;

pub mod mvccpb {
    tonic::include_proto!("mvccpb");
}

pub mod authpb {
    tonic::include_proto!("authpb");
}

pub mod etcdserverpb {
    tonic::include_proto!("etcdserverpb");
}

pub mod v3lockpb {
    tonic::include_proto!("v3lockpb");
}

pub mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}

/// Our own packages, nested as the generated code expects.
pub mod mainstay {
    pub mod admin {
        tonic::include_proto!("mainstay.admin");
    }
    pub mod entry {
        tonic::include_proto!("mainstay.entry");
    }
    pub mod peer {
        tonic::include_proto!("mainstay.peer");
    }
}

/// The calls that etcd does not have.
pub use mainstay::admin;
/// The contents of raft entries.
pub use mainstay::entry;
/// The messages between members.
pub use mainstay::peer;

/// If this request header is `true`, a member sends a backup of its own data, which no quorum has confirmed.
pub const WITHOUT_QUORUM_HEADER: &str = "mainstay-without-quorum";

/// Encoded `FileDescriptorSet` of all packages, for gRPC reflection.
pub const FILE_DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
