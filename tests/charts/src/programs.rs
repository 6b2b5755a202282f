//! Runs helm and kubectl, and checks their errors.

use std::process::Command;

use anyhow::{Error, Result, bail};
use mainstay_harness::command::{self, CommandOutput};

/// Runs a command with `input` as its standard input. If the command fails, the root cause of the returned
/// error is the text that the command wrote to stderr.
pub fn run(command: &mut Command, input: &str) -> Result<CommandOutput> {
    let output = command::run(command, input)?;
    match output.success() {
        true => Ok(output),
        false => Err(Error::msg(output.stderr).context(command::describe(command))),
    }
}

/// Checks that a command failed, and that its standard error contains these texts.
pub fn expect_error<T>(result: Result<T>, texts: &[&str]) -> Result<()> {
    let Err(error) = result else {
        bail!("the command succeeded, expected an error with {texts:?}");
    };
    let cause = error.root_cause().to_string();
    match texts.iter().all(|text| cause.contains(text)) {
        true => Ok(()),
        false => Err(error.context(format!("expected an error with {texts:?}"))),
    }
}
