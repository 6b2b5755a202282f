//! Checks that something fails with the right error.

use std::fmt::Debug;

use anyhow::{Context, Result, bail};
use serde_json::Value;

/// Returns an error unless `result` is an error whose text contains `expected`.
pub fn expect_error<T: Debug>(result: Result<T>, expected: &str) -> Result<()> {
    match result {
        Ok(value) => bail!("expected the error {expected:?}, but got {value:?}"),
        Err(error) if format!("{error:#}").contains(expected) => Ok(()),
        Err(error) => Err(error.context(format!("expected the error {expected:?}"))),
    }
}

/// Returns an error unless the API server rejects each spec. `cases` is a list of pairs: a spec, and a
/// part of the expected message.
pub fn expect_rejected(cases: Value, apply: impl Fn(&Value) -> Result<()>) -> Result<()> {
    let cases: Vec<(Value, String)> = serde_json::from_value(cases)?;
    for (spec, message) in cases {
        expect_error(apply(&spec), &message).with_context(|| spec.to_string())?;
    }
    Ok(())
}
