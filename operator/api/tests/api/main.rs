//! Tests of the custom resources: their rules and limits, and the files that are generated from them.

mod generated_files;
mod limits;
mod reference;
mod rules;
