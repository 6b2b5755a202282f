//! The list of commands in the help, and `mainstay help`.

use anyhow::{Result, bail};
use clap::Command;
use mainstay_cli::{Usage, stdio};

use super::{etcdctl, words};
use crate::flags::help;

const GROUPS: [(&str, &[&str]); 5] = [
    ("Keys", &["get", "put", "edit", "del", "watch", "history"]),
    (
        "Cluster",
        &["doctor", "top", "usage", "store", "replica", "inspect"],
    ),
    ("Backup", &["snapshot", "archive"]),
    ("Migration", &["migrate", "import"]),
    (
        "Setup",
        &["certs", "completion", "man-pages", "version", "help"],
    ),
];

/// Each group ends with an empty line.
pub fn groups(program: &Command) -> String {
    let group = |(heading, names): (&str, &[&str])| {
        let commands = names
            .iter()
            .filter_map(|name| program.find_subcommand(name));
        let list = Command::new("group")
            .subcommands(commands.cloned())
            .disable_help_subcommand(true)
            .max_term_width(help::WIDTH_MAX)
            .help_template("{subcommands}")
            .render_help();
        format!("{heading}:\n  {}\n\n", list.to_string().trim())
    };
    String::from_iter(GROUPS.map(group))
        + "Members, leases, users, transactions and locks are managed with etcdctl.\n\n"
}

pub fn print_help(mut program: Command, path: &[String]) -> Result<()> {
    let Some(first) = path.first() else {
        return stdio::print(help::summary(program));
    };
    if etcdctl::has_command(first) {
        let line = path.iter().map(String::as_str).chain(["--help"]);
        bail!(etcdctl::advice(&Vec::from_iter(line.map(Into::into))));
    }
    if program.find_subcommand(first).is_none() {
        bail!(words::unknown(first, &program));
    }
    program.build();
    let mut command = &mut program;
    for word in path {
        let parent = command.get_bin_name().unwrap_or("mainstay").to_owned();
        command = command
            .find_subcommand_mut(word)
            .ok_or_else(|| Usage(format!("unknown command {word:?} for `{parent}`")))?;
    }
    stdio::print(command.render_help())
}

#[test]
fn each_visible_command_is_in_one_group() {
    let program = super::definitions();
    let visible = program.get_subcommands().filter(|it| !it.is_hide_set());
    let mut visible = Vec::from_iter(visible.map(Command::get_name));
    let mut grouped = GROUPS.map(|(_, names)| names).concat();
    visible.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(visible, grouped);
}
