//! HTTP without gRPC's framing: the settings of hyper, allowed hosts and origins, redirects, and cached pages.

pub mod access;
pub mod page_cache;
pub mod redirect;
mod settings;

pub use settings::{ConnectionSettings, builder, limit_of_hyper};
