//! The memory of websockets.

mod meter;

pub use meter::{Meter, MeteredIo};
