//! Generates the manual's page of flags from the same table as `--help`.

use std::collections::BTreeMap;

use clap::Command;

use super::help::{RULES, description};
use super::table::TOPICS;

fn page() -> String {
    let mut page = format!("# Flags and commands\n\n{RULES}\n");
    for (heading, flags) in TOPICS {
        page += &format!("\n## {heading}\n\n| flag | default | meaning |\n|---|---|---|\n");
        for alike in flags.chunk_by(|one, other| {
            (one.default, description(one)) == (other.default, description(other))
        }) {
            let usages = alike.iter().map(|flag| {
                format!("--{} {}", flag.name, flag.value_name)
                    .trim_end()
                    .to_owned()
            });
            page += &row(
                &Vec::from_iter(usages).join("`, `"),
                alike[0].default,
                &description(&alike[0]),
            );
        }
    }
    let mut program = crate::commands::definitions();
    program.build();
    let mut described = BTreeMap::new();
    program
        .get_subcommands()
        .for_each(|command| add_command(&mut page, command, &mut described));
    page
}

/// `described` has each row of the page, with the first command that has it. Later commands refer to that one.
fn add_command<'a>(
    page: &mut String,
    command: &'a Command,
    described: &mut BTreeMap<String, &'a str>,
) {
    let name = command.get_bin_name().unwrap();
    let about = command.get_long_about().or(command.get_about()).unwrap();
    let arguments = command
        .get_arguments()
        .filter(|argument| argument.get_id() != "help" && !argument.is_hide_set());
    let mut rows = String::new();
    let mut shared: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for argument in arguments {
        let defaults = argument.get_default_values().iter();
        let defaults = Vec::from_iter(defaults.map(|value| value.to_str().unwrap()));
        let help = argument.get_long_help().or(argument.get_help());
        let help = help.unwrap_or_else(|| panic!("{argument} of `{name}` has no description"));
        let mut help = sentence(&help.to_string());
        if argument.get_action().takes_values() {
            let choices = argument.get_possible_values();
            let choices = Vec::from_iter(choices.iter().map(|choice| choice.get_name()));
            if !choices.is_empty() {
                help += &format!(" One of: {}.", choices.join(", "));
            }
        }
        for alias in argument.get_visible_aliases().unwrap_or_default() {
            help += &format!(" Also `--{alias}`.");
        }
        let row = row(&argument.to_string(), &defaults.join(","), &help);
        let first = *described.entry(row.clone()).or_insert(name);
        match argument.get_long() {
            Some(flag) if first != name => {
                shared.entry(first).or_default().push(format!("`--{flag}`"))
            }
            _ => rows += &row,
        }
    }
    *page += &format!("\n## `{name}`\n\n{}\n", sentence(&about.to_string()));
    if !rows.is_empty() {
        *page += &format!("\n| argument | default | meaning |\n|---|---|---|\n{rows}");
    }
    for (first, flags) in shared {
        let anchor = first.replace(' ', "-");
        *page += &format!("\nAs for [`{first}`](#{anchor}): {}.\n", flags.join(", "));
    }
    command
        .get_subcommands()
        .for_each(|command| add_command(page, command, described));
}

/// clap removes the last full stop of a short description.
fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end_matches('.'))
}

fn row(usage: &str, default: &str, meaning: &str) -> String {
    if default.is_empty() {
        format!("| `{usage}` | | {meaning} |\n")
    } else {
        format!("| `{usage}` | `{default}` | {meaning} |\n")
    }
}

#[test]
fn the_reference_of_flags_is_up_to_date() -> anyhow::Result<()> {
    let command = "cargo test --package mainstay-server reference";
    mainstay_harness::generated::check_page("docs/reference/flags.md", &page(), command)
}
