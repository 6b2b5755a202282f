//! The member. `start.rs` decides when it runs, and `running.rs` runs it until it stops.

mod bootstrap;
mod components;
pub mod dry_run;
mod listeners;
mod not_ready;
pub mod removed;
mod running;
pub mod start;
mod stop;
mod telemetry;
mod threads;
mod tls;
mod upkeep;
