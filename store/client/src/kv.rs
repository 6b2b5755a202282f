//! Keys and values. Each request is a builder; `.await` sends it.
//!
//! ```no_run
#![doc = include_str!("../examples/kv.rs")]
//! ```

mod compare;
mod delete;
mod escape;
mod get;
mod pages;
mod put;
mod step;
mod txn;
mod update;

pub use compare::Compare;
pub use delete::{Delete, DeleteResponse};
pub use escape::{escape, is_escaped};
pub use get::{Get, GetResponse};
pub use pages::Pages;
pub use put::{Put, PutResponse};
pub(crate) use step::mismatch;
pub use step::{NestedResponse, Step, StepResponse};
pub use txn::{Op, OpResponse, Txn, TxnResponse};
