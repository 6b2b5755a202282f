//! The rules of this repository.

mod dependencies;
mod links;
mod sources;
