//! `cargo xtask bench page`: measures the tables of `docs/performance.md`, and writes them there and into the README.
//!
//! The page says what is measured. A line `<!-- bench NAME: ARGUMENTS -->` begins a table, and `<!-- end -->` ends it.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use mainstay_harness::command;
use procfs::{CpuInfo, Current};
use xtask::server::PgoStep;
use xtask::{paths, tasks};

use crate::product::Product;

const PAGE: &str = "docs/performance.md";
const README: &str = "README.md";
const BEGIN: &str = "<!-- bench ";
const END: &str = "<!-- end -->";

/// The rows of the README: a title, and the first cells of a row of the page.
#[rustfmt::skip]
const HEADLINES: [(&str, [&str; 2]); 7] = [
    ("CPU of all members for a put, at 300 puts a second", ["300 puts a second", "CPU for each put"]),
    ("CPU of all members for a put, at 1,000 puts a second", ["1,000 puts a second", "CPU for each put"]),
    ("highest rate of repeated renewals of Kubernetes node leases", ["leases, later renewals", "throughput"]),
    ("speed of the first list after a start, in objects of 4 KiB", ["100,000 objects of 4 KiB, one member", "first `RangeStream`"]),
    ("resident memory of a member with a million keys", ["1 million keys of 256 B", "resident memory per member"]),
    ("pause of writes after the leader's process is killed", ["3 members, killed leader", "pause"]),
    ("pause of writes after the leader's machine dies (a frozen process)", ["3 members, frozen leader", "pause"]),
];

/// Writes each table as soon as it is measured. Without `selected`, measures all.
pub fn run(selected: &[String]) -> Result<()> {
    let (page, checkout) = (paths::read(PAGE)?, paths::checkout()?);
    let markers = page.lines().filter_map(|line| {
        let (name, arguments) = line
            .strip_prefix(BEGIN)?
            .strip_suffix(" -->")?
            .split_once(": ")?;
        Some((line, name, arguments))
    });
    let names: Vec<&str> = markers.clone().map(|(_, name, _)| name).collect();
    tasks::check_names("table", selected, &names)?;
    let origin = describe_origin()?;
    for (marker, name, arguments) in markers {
        if selected.is_empty() || selected.iter().any(|wanted| wanted == name) {
            let table = for_readers(&measure(arguments)?)?;
            let text = format!("{table}\nMeasured by `cargo xtask bench {arguments}`, {origin}.\n");
            std::fs::write(
                checkout.join(PAGE),
                replace(&paths::read(PAGE)?, marker, &text)?,
            )?;
        }
    }
    let headlines = headlines(&paths::read(PAGE)?)?;
    let readme = replace(
        &paths::read(README)?,
        "<!-- bench headlines -->",
        &headlines,
    )?;
    Ok(std::fs::write(checkout.join(README), readme)?)
}

fn describe_origin() -> Result<String> {
    let mut git = Command::new("git");
    git.current_dir(paths::checkout()?);
    let commit = command::output(git.args(["rev-parse", "--short=8", "HEAD"]))?;
    let cpu = CpuInfo::current()?;
    let model = cpu.model_name(0).unwrap_or("an unknown processor");
    Ok(format!(
        "with {}, at commit {}, on {} cores of {model}",
        describe_build()?,
        commit.trim(),
        cpu.num_cores()
    ))
}

/// `MAINSTAY_BIN` may name any program, so it is compared with the last builds.
fn describe_build() -> Result<&'static str> {
    let measured = std::fs::read(Product::mainstay()?.program)?;
    for (program, description) in [
        (PgoStep::Optimised.program()?, "the PGO build"),
        (
            paths::built("release", "mainstay")?,
            "a release build without PGO",
        ),
    ] {
        if program.exists() && std::fs::read(program)? == measured {
            return Ok(description);
        }
    }
    Ok("an unknown build")
}

/// Runs this program with other arguments. Shows its output, and returns it.
fn measure(arguments: &str) -> Result<String> {
    let mut bench = Command::new(std::env::current_exe()?);
    bench
        .current_dir(paths::checkout()?)
        .args(arguments.split(' '));
    let mut child = bench.stdout(Stdio::piped()).spawn()?;
    let mut output = String::new();
    for line in BufReader::new(child.stdout.take().context("no output")?).lines() {
        let line = line?;
        println!("{line}");
        output += &(line + "\n");
    }
    ensure!(child.wait()?.success(), "`bench {arguments}` has failed");
    Ok(output)
}

fn cells(row: &str) -> Vec<&str> {
    row.trim_matches('|').split('|').map(str::trim).collect()
}

/// The first table of the output, without our own goals. It names each load once.
fn for_readers(output: &str) -> Result<String> {
    let rows = output.lines().skip_while(|line| !line.starts_with('|'));
    let rows: Vec<Vec<&str>> = rows
        .take_while(|line| line.starts_with('|'))
        .map(cells)
        .collect();
    let head = rows.first().context("the benchmark has printed no table")?;
    let columns = head.iter().take_while(|title| **title != "goal").count();
    let (mut table, mut load) = (String::new(), "");
    for mut row in rows {
        row.truncate(columns);
        if let Some(first) = row.first_mut()
            && std::mem::replace(&mut load, first) == *first
        {
            *first = "";
        }
        table += &format!("| {} |\n", row.join(" | "));
    }
    Ok(table)
}

fn headlines(page: &str) -> Result<String> {
    let (mut table, mut versions) = (String::new(), BTreeSet::new());
    for (title, [load, quantity]) in HEADLINES {
        // A figure keeps the version of etcd that its own table names.
        let above = page.lines().map(cells);
        let above = above.take_while(|row| row.first() != Some(&load));
        let titles = above.filter(|row| row.get(3) == Some(&"Mainstay"));
        versions.extend(titles.last().map(|row| row[2]));
        let rows = page
            .lines()
            .map(cells)
            .skip_while(|row| row.first() != Some(&load));
        let mut own_rows =
            rows.take_while(|row| row.first().is_some_and(|first| [load, ""].contains(first)));
        let row = own_rows.find(|row| row.get(1) == Some(&quantity));
        let figures = row.as_ref().and_then(|row| row.get(2..4));
        let figures = figures.with_context(|| format!("{PAGE} has no row `{load}: {quantity}`"))?;
        table += &format!("| {title} | {} |\n", figures.join(" | "));
    }
    let etcd = Vec::from_iter(versions).join(" or ");
    Ok(format!(
        "| measurement | {etcd} | Mainstay |\n|---|---|---|\n{table}"
    ))
}

/// Replaces what stands between the marker and the next [`END`].
fn replace(file: &str, marker: &str, text: &str) -> Result<String> {
    let (before, rest) = file
        .split_once(marker)
        .with_context(|| format!("{marker} is missing"))?;
    let (_, after) = rest
        .split_once(END)
        .with_context(|| format!("{marker} has no {END}"))?;
    Ok(format!("{before}{marker}\n\n{text}\n{END}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_names_each_load_once_and_replaces_only_its_own_block() {
        let output = "round 1\n| load | x | goal |\n|---|---|---|\n| a | 1 | 2 |\n| a | 3 | |\n\n| other |\n";
        let table = for_readers(output).unwrap();
        assert_eq!(table, "| load | x |\n| --- | --- |\n| a | 1 |\n|  | 3 |\n");
        let page = format!("one old {END} two old {END} rest");
        let expected = format!("one old {END} two\n\nnew\n{END} rest");
        assert_eq!(replace(&page, "two", "new").unwrap(), expected);
        assert!(for_readers("no table").is_err());
    }

    #[test]
    fn the_readme_has_the_figures_of_the_page() {
        let headlines = headlines(&paths::read(PAGE).unwrap()).unwrap();
        let readme = paths::read(README).unwrap();
        assert!(readme.contains(&headlines), "{README} lacks\n{headlines}");
    }

    #[test]
    fn new_tables_name_the_version_of_etcd() {
        assert!(crate::product::ETCD.starts_with("etcd 3."));
    }
}
