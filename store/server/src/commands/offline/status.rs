//! `mainstay snapshot status`: shows the hash, revision and size of a backup, in the format of etcdutl.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum};
use comfy_table::{Cell, CellAlignment, ContentLineStyle, LineStyle, Table, TableStyle};
use mainstay_cli::text::safe_json;
use mainstay_cli::{OUTPUT_FLAGS, Output};
use mainstay_snapshot::Status;
use mainstay_snapshot::bbolt::{Input, version};

use crate::commands::backup_file::{open, warn_about_standbys};
use crate::progress;

#[derive(Debug, Args)]
pub struct Arguments {
    /// The backup, its URL in a bucket, or `-` for the standard input.
    file: PathBuf,
    #[command(flatten)]
    output: Output<WriteOut>,
}

#[derive(Debug, Args)]
struct WriteOut {
    /// An output format of etcdutl.
    #[arg(short, long, value_enum, default_value_t = Format::Simple, conflicts_with_all = OUTPUT_FLAGS)]
    write_out: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Simple,
    Json,
    Table,
}

pub fn run(arguments: &Arguments) -> Result<()> {
    let file = open(&arguments.file)?;
    let name = || arguments.file.display().to_string();
    let status = progress::status(file.try_clone()?).with_context(name)?;
    // A copy of etcd's database has whole pages.
    if Input::open(&file)?.bytes().is_multiple_of(512) {
        eprintln!("warning: the file has no checksum, so a restore needs --skip-hash-check");
    } else {
        progress::verify(&file).with_context(name)?;
    }
    if let Err(error) = version::check(&status.version) {
        eprintln!("warning: this program cannot restore the file: {error}");
    }
    let format = arguments.output.etcd.write_out;
    let text = match format {
        Format::Simple => cells(&status).join(", ") + "\n",
        Format::Json => safe_json(&serde_json::to_string(&status)?) + "\n",
        Format::Table => table(&HEADERS, &cells(&status)),
    };
    arguments.output.print(&status, text)?;
    if arguments.output.is_text() && !matches!(format, Format::Json) {
        // Scripts for etcdutl expect one line on stdout.
        for store in &status.stores {
            eprintln!(
                "store {:?}: revision {}, {} keys",
                store.name, store.revision, store.total_key
            );
        }
    }
    warn_about_standbys(&file)
}

const HEADERS: [&str; 5] = ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"];

fn cells(status: &Status) -> [String; 5] {
    [
        format!("{:x}", status.hash),
        status.revision.to_string(),
        status.total_key.to_string(),
        format_size(status.total_size),
        status.version.clone(),
    ]
}

/// Formats a size in decimal units. Values below ten have one decimal place.
fn format_size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let (mut value, mut unit) = (bytes as f64, 0);
    while value >= 1000.0 && unit + 1 < UNITS.len() {
        value /= 1000.0;
        unit += 1;
    }
    let rounded = (value * 10.0 + 0.5).floor() / 10.0;
    let name = UNITS.get(unit).copied().unwrap_or_default();
    match rounded < 10.0 {
        true => format!("{rounded:.1} {name}"),
        false => format!("{rounded:.0} {name}"),
    }
}

/// A table with one row. The headers are centred, the values are right-aligned.
fn table(headers: &[&str; 5], values: &[String; 5]) -> String {
    const STYLE: TableStyle = TableStyle::new()
        .top_border(LineStyle::new('┌', '─', '┬', '┐'))
        .header_lines(ContentLineStyle::new('│', '│', '│'))
        .header_separator(LineStyle::new('├', '─', '┼', '┤'))
        .content_lines(ContentLineStyle::new('│', '│', '│'))
        .bottom_border(LineStyle::new('└', '─', '┴', '┘'));
    // The library would put an odd space on the left, and etcdutl puts it on the right.
    let headers =
        (headers.iter().zip(values)).map(|(header, value)| format!("{header:^0$}", value.len()));
    let values = values
        .iter()
        .map(|it| Cell::new(it).set_alignment(CellAlignment::Right));
    let mut table = Table::new();
    table.load_style(STYLE).set_header(headers).add_row(values);
    format!("{table}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_formatted_like_in_etcd() {
        for (bytes, text) in [
            (9, "9 B"),
            (20_480, "20 kB"),
            (999, "999 B"),
            (1_500_000, "1.5 MB"),
            (24_576, "25 kB"),
            (4_096_000_000, "4.1 GB"),
        ] {
            assert_eq!(format_size(bytes), text);
        }
    }

    #[test]
    fn the_table_is_that_of_etcdutl() {
        let status = Status {
            hash: 0x23aa_7356,
            revision: 4,
            total_key: 1,
            total_size: 20_480,
            version: "3.7.0".into(),
            stores: Vec::new(),
        };
        let expected = "\
┌──────────┬──────────┬────────────┬────────────┬─────────┐
│   HASH   │ REVISION │ TOTAL KEYS │ TOTAL SIZE │ VERSION │
├──────────┼──────────┼────────────┼────────────┼─────────┤
│ 23aa7356 │        4 │          1 │      20 kB │   3.7.0 │
└──────────┴──────────┴────────────┴────────────┴─────────┘
";
        assert_eq!(table(&HEADERS, &cells(&status)), expected);
        assert_eq!(cells(&status).join(", "), "23aa7356, 4, 1, 20 kB, 3.7.0");
    }
}
