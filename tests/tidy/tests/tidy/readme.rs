//! The README repeats examples and figures from other files. These tests keep the copies equal.

use std::fs;

use anyhow::{Context, Result};
use mainstay_tidy::tree;

fn read(path: &str) -> Result<String> {
    fs::read_to_string(tree::root()?.join(path)).with_context(|| path.to_owned())
}

/// The text of the first code block in this language below this heading.
fn block(heading: &str, language: &str) -> Result<String> {
    let readme = read("README.md")?;
    let find = || {
        let (_, section) = readme.split_once(&format!("\n## {heading}\n"))?;
        let (_, rest) = section.split_once(&format!("```{language}\n"))?;
        Some(rest.split_once("```")?.0.to_owned())
    };
    find().with_context(|| format!("the README has no {language} below {heading:?}"))
}

#[test]
fn the_readme_is_short() -> Result<()> {
    assert!(read("README.md")?.lines().count() <= 120);
    Ok(())
}

/// `cargo xtask kube test quick-start` runs the first two files, and the suite `mainstay-client` runs the third.
#[test]
fn the_examples_are_parts_of_files_that_tests_run() -> Result<()> {
    for (heading, language, file) in [
        (
            "Run it on Kubernetes",
            "sh",
            "docs/kubernetes/quick-start.md",
        ),
        (
            "Run it on Kubernetes",
            "yaml",
            "deploy/samples/minimal.yaml",
        ),
        (
            "Write a controller",
            "rust",
            "store/client/examples/controller.rs",
        ),
    ] {
        let block = block(heading, language)?;
        assert!(read(file)?.contains(&block), "{file} lacks\n{block}");
    }
    Ok(())
}

#[test]
fn the_figures_are_those_of_the_page_on_performance() -> Result<()> {
    let (readme, page) = (read("README.md")?, read("docs/performance.md")?);
    let (_, table) = readme
        .split_once("| etcd 3.7.1 | Mainstay |\n")
        .context("no table")?;
    let rows = table.lines().skip(1).take_while(|line| !line.is_empty());
    let figures = Vec::from_iter(rows.filter_map(|row| row.split_once(" | ")));
    assert_eq!(figures.len(), 3);
    for (what, both) in figures {
        assert!(page.contains(&format!("| {both}")), "{what}: {both}");
    }
    Ok(())
}
