//! The flag `-o` of every command that reports something.

use std::fmt::Display;

use anyhow::Result;
use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::{stdio, text, yaml};

/// The ids of the flags of [`Output`], for `conflicts_with_all`.
pub const OUTPUT_FLAGS: [&str; 2] = ["output", "json"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    Text,
    Json,
    Yaml,
}

/// `W` defines `-w`, the output flag of etcd's tools.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Output<W: Args = NoWriteOut> {
    /// The output format.
    #[arg(long, short, value_enum, value_name = "FORMAT")]
    output: Option<Format>,
    /// Short for `-o json`.
    #[arg(long, conflicts_with = "output")]
    json: bool,
    #[command(flatten)]
    pub etcd: W,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct NoWriteOut {
    /// Refused, because the formats of etcdctl have other fields.
    #[arg(long, short, hide = true, value_name = "FORMAT", value_parser = refuse)]
    write_out: Option<Format>,
}

fn refuse(_: &str) -> Result<Format, &'static str> {
    Err("use `-o json`, `-o yaml` or `-o text`; their fields differ from those of etcdctl")
}

impl<W: Args> Output<W> {
    /// `None` if no flag has chosen a format.
    pub fn given(&self) -> Option<Format> {
        self.json.then_some(Format::Json).or(self.output)
    }

    pub fn format(&self) -> Format {
        self.given().unwrap_or(Format::Text)
    }

    pub fn is_text(&self) -> bool {
        self.format() == Format::Text
    }

    /// `text` must end with its own line break.
    pub fn render(&self, fields: &impl Serialize, text: impl Display) -> Result<String> {
        Ok(match self.format() {
            Format::Text => text.to_string(),
            Format::Json => text::safe_json(&serde_json::to_string_pretty(fields)?) + "\n",
            Format::Yaml => yaml::write(&serde_json::to_value(fields)?),
        })
    }

    /// Prints the result of [`Output::render`]. A closed pipe is no error.
    pub fn print(&self, fields: &impl Serialize, text: impl Display) -> Result<()> {
        stdio::print(self.render(fields, text)?)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        output: Output,
    }

    fn shown(flags: &[&str]) -> Result<String> {
        let line = CommandLine::try_parse_from(["x"].iter().chain(flags))?;
        line.output.render(&["a\u{9b}"], "text\n")
    }

    #[test]
    fn each_format_has_one_flag_and_cannot_control_a_terminal() {
        assert_eq!(shown(&[]).unwrap(), "text\n");
        assert_eq!(shown(&["-o", "json"]).unwrap(), "[\n  \"a\\u009b\"\n]\n");
        assert_eq!(shown(&["--json"]).unwrap(), shown(&["-ojson"]).unwrap());
        assert_eq!(shown(&["--output=yaml"]).unwrap(), "- \"a\\x9B\"\n");
        assert!(shown(&["--json", "-o", "yaml"]).is_err());
        let refusal = shown(&["-w", "json"]).unwrap_err().to_string();
        assert!(refusal.contains("-o json"), "{refusal}");
    }
}
