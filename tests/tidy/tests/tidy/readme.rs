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

/// The suite `mainstay-client` runs that example.
#[test]
fn the_guide_to_services_quotes_its_example() -> Result<()> {
    let page = read("docs/use/service.md")?;
    let (_, rest) = page.split_once("```rust\n").context("no code")?;
    let (block, _) = rest.split_once("```").context("the code has no end")?;
    assert!(read("store/client/examples/manager.rs")?.contains(block));
    Ok(())
}
