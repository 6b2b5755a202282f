//! One module for each target. Its first comment says how the target reads the fuzzer's input.

pub mod bbolt;
pub mod etcd_log;
pub mod http2;
pub mod json;
pub mod jwt;
pub mod kubernetes;
pub mod peer;
pub mod wal;
pub mod x509;
