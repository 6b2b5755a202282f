//! The wire layer: connections, their limits, and gRPC's framing. It knows no service and no store.
//!
//! `socket` inspects the bytes of a connection before hyper gets them. `grpc` reads and writes the
//! messages of a call. `budget` limits the memory and CPU time that both spend on one client.
//! `write_buffer` joins the writes of a connection.

pub mod budget;
pub mod grpc;
pub mod socket;
pub mod write_buffer;
