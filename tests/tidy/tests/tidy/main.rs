//! The rules of this repository.

mod addresses;
mod circles;
mod dependencies;
mod layers;
mod links;
mod readme;
mod sources;
