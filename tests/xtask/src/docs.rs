//! `cargo xtask docs`: builds the manual as a site, and serves it. `tests/site` has the settings.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use mainstay_harness::command;
use xtask::{paths, setup, tasks};

#[derive(clap::Args)]
pub struct Options {
    /// Only build the site, and print its folder
    #[arg(long, conflicts_with = "port")]
    build: bool,
    /// The port on 127.0.0.1
    #[arg(long, default_value_t = 3000)]
    port: u16,
}

pub fn run(options: &Options) -> Result<()> {
    let [mdbook, mermaid] = setup::ensure_mdbook()?;
    let (book, site) = (
        paths::checkout()?.join("tests/site"),
        paths::cache()?.join("site"),
    );
    copy_mermaid(&mermaid, &book).context("cannot install Mermaid")?;
    let mut command = Command::new(mdbook);
    paths::prepare_for_cargo(&mut command)?;
    match options.build {
        true => command.arg("build"),
        false => command.args([
            "serve",
            "--hostname",
            "127.0.0.1",
            "--port",
            &options.port.to_string(),
        ]),
    };
    tasks::run_command(command.arg(&book).arg("--dest-dir").arg(&site))?;
    println!("{}", site.display());
    Ok(())
}

/// Takes only Mermaid's script from mdbook-mermaid. Its own start script fails with the page of mdBook 0.5, so we have `diagrams.js`.
fn copy_mermaid(installer: &Path, book: &Path) -> Result<()> {
    const SCRIPT: &str = "mermaid.min.js";
    let empty_book = paths::cache()?.join("tools/mermaid");
    if empty_book.exists() {
        fs::remove_dir_all(&empty_book)?;
    }
    fs::create_dir_all(&empty_book)?;
    fs::write(empty_book.join("book.toml"), "")?;
    command::output(Command::new(installer).arg("install").arg(&empty_book))?;
    fs::copy(empty_book.join(SCRIPT), book.join(SCRIPT))?;
    Ok(())
}
