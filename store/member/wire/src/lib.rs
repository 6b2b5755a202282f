//! The wire layer: connections, their limits, and gRPC's framing. It knows no service and no store.
//!
//! `socket` inspects the bytes of a connection before hyper gets them. `grpc` reads and writes the
//! messages of a call. `budget` limits the memory and CPU time that both spend on one client.
//! `write_buffer` joins the writes of a connection.

pub mod budget;
pub mod error;
pub mod grpc;
pub mod http;
pub mod json;
pub mod limits;
pub mod metrics;
pub mod shorten;
pub mod socket;
pub mod websocket;
pub mod write_buffer;
