//! The wire formats: etcd's v3 API, the messages between our members, and the contents of log
//! entries. The types are generated from the .proto files of this crate. After a change to one of them, run
//! `UPDATE_GOLDEN=1 cargo test --package mainstay-proto-generator`.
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
    include!("../generated/mvccpb.rs");
}

pub mod authpb {
    include!("../generated/authpb.rs");
}

pub mod etcdserverpb {
    include!("../generated/etcdserverpb.rs");
}

pub mod v3lockpb {
    include!("../generated/v3lockpb.rs");
}

pub mod v3electionpb {
    include!("../generated/v3electionpb.rs");
}

/// Our own packages, nested as the generated code expects.
pub mod mainstay {
    pub mod admin {
        include!("../generated/mainstay.admin.rs");
    }
    pub mod entry {
        include!("../generated/mainstay.entry.rs");
    }
    pub mod peer {
        include!("../generated/mainstay.peer.rs");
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

/// If this request header is `true`, a member sends a backup as `mainstay_bbolt::packed` describes it.
pub const PACKED_BACKUP_HEADER: &str = "mainstay-packed-backup";

/// Encoded `FileDescriptorSet` of all packages, for gRPC reflection.
pub const FILE_DESCRIPTORS: &[u8] = include_bytes!("../generated/descriptors.bin");
