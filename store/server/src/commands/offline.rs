//! The commands that work on files, and need no running member.

pub mod certs;
pub mod decrypt;
pub mod documents;
pub mod import;
pub mod inspect;
mod new_cluster;
pub mod raise;
mod replay;
pub mod restore;
pub mod status;
pub mod stopped;
