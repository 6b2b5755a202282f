//! The rows of a store, their keys and their encodings. `docs/internals/formats.md#the-format-of-the-store` describes them.

pub(crate) mod accounting;
pub(crate) mod backend_row;
pub(crate) mod progress;
pub(crate) mod record;
pub(crate) mod revision;
pub(crate) mod schema;
pub(crate) mod state;
pub(crate) mod varint;
