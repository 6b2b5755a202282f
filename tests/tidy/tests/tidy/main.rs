//! The rules of this repository.

mod addresses;
mod dependencies;
mod layers;
mod links;
mod readme;
mod sources;
