//! Looks at one member of Mainstay or etcd without a login and without a quorum: whether its port answers, and what its pages say.

pub mod metrics_page;
mod page;
pub mod reach;

pub use page::page;
