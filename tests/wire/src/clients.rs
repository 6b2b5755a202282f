//! Suites that run real client programs and libraries.

pub mod apiserver;
pub mod controllers;
pub mod etcd_benchmark;
pub mod etcd_client_crate;
pub mod etcdctl;
pub mod languages;
pub mod mainstay_client;
