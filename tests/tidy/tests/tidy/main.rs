//! The rules of this repository.

mod addresses;
mod dependencies;
mod links;
mod readme;
mod sources;
