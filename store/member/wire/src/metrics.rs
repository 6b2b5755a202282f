//! Metrics in the text format of Prometheus. The crate `api` names them.

mod registry;
mod text;

pub use registry::{Buckets, Histogram, Registry};
pub use text::MetricsText;
