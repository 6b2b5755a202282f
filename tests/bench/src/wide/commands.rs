//! The rows that run our commands.

use std::process::Command;

use anyhow::Result;
use mainstay_harness::command;

use super::data::Stage::Rewritten;
use super::reads::View;
use super::rows::Answer::Same;
use super::rows::{Row, row};
use super::session::{Session, check};

/// How many versions `mainstay history` shows by default.
const SHOWN_VERSIONS: usize = 100;

#[rustfmt::skip]
pub fn rows() -> Vec<Row> {
    vec![
        row("command.history.key", "`mainstay history` of a key with two versions", Rewritten, Same, history_of_key),
        row("command.history.prefix", "`mainstay history` of a prefix with 2,000 versions", Rewritten, Same, history_of_prefix),
    ]
}

pub async fn get_key(session: &Session, view: View) -> Result<()> {
    let keys = view.keys(session);
    let key = keys.name(session.pick(keys.count));
    let output = get(session, view, &[&key])?;
    check("keys", output.matches(&key).count(), 1)
}

pub async fn get_prefix(session: &Session, view: View) -> Result<()> {
    let keys = view.keys(session);
    let output = get(session, view, &[keys.prefix, "--prefix"])?;
    check("keys", output.matches(keys.prefix).count(), keys.count)
}

fn get(session: &Session, view: View, arguments: &[&str]) -> Result<String> {
    let mut get = prepare(session, "get");
    let revision = view.revision(session);
    get.args(revision.map(|revision| format!("--revision={revision}")));
    command::output(get.arg("--json").args(arguments))
}

async fn history_of_key(session: &mut Session) -> Result<()> {
    let nodes = session.data.nodes;
    let key = nodes.name(session.pick(nodes.count));
    let output = command::output(prepare(session, "history").arg(&key))?;
    check("versions", output.matches(&key).count(), 2)
}

async fn history_of_prefix(session: &mut Session) -> Result<()> {
    let prefix = session.data.nodes.prefix;
    let output = command::output(prepare(session, "history").args([prefix, "--prefix"]))?;
    check("versions", output.matches(prefix).count(), SHOWN_VERSIONS)
}

fn prepare(session: &Session, name: &str) -> Command {
    let mut command = Command::new(&session.commands);
    command.args([name, "--command-timeout=300s", "--endpoints"]);
    command.arg(session.endpoint());
    command
}
