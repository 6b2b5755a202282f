//! Checks the links between the Markdown pages of this repository.

use std::fs;

use anyhow::{Context, Result};
use mainstay_tidy::tree::{self, Source};

#[test]
fn markdown_links_point_to_existing_files() -> Result<()> {
    let root = tree::root()?;
    let mut broken = Vec::new();
    for page in tree::sources(".md")? {
        let path = root.join(&page.path);
        let folder = path.parent().context("the page has no parent folder")?;
        for target in targets(&page) {
            let file = target.split('#').next().unwrap_or_default();
            if !file.is_empty() && !folder.join(file).exists() {
                broken.push(format!("{} -> {target}", page.path));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
    Ok(())
}

#[test]
fn markdown_anchors_point_to_existing_headings() -> Result<()> {
    let root = tree::root()?;
    let mut broken = Vec::new();
    for page in tree::sources(".md")? {
        let path = root.join(&page.path);
        let folder = path.parent().context("the page has no parent folder")?;
        for target in targets(&page) {
            let Some((file, wanted_anchor)) = target.split_once('#') else {
                continue;
            };
            let linked_page = match file {
                "" => path.clone(),
                _ => folder.join(file),
            };
            let text = fs::read_to_string(linked_page);
            let text = text.with_context(|| format!("cannot read {} -> {target}", page.path))?;
            if !headings(&text).any(|heading| anchor(heading) == wanted_anchor) {
                broken.push(format!("{} -> {target}", page.path));
            }
        }
    }
    assert!(broken.is_empty(), "broken anchors:\n{}", broken.join("\n"));
    Ok(())
}

/// The relative targets of `[text](target)` outside of code blocks.
fn targets(page: &Source) -> Vec<String> {
    let mut found = Vec::new();
    for line in prose(&page.text) {
        for rest in line.split("](").skip(1) {
            let target = rest.split(')').next().unwrap_or_default();
            if !target.contains("://") && !target.starts_with("mailto:") {
                found.push(target.to_owned());
            }
        }
    }
    found
}

fn headings(page: &str) -> impl Iterator<Item = &str> {
    prose(page)
        .filter(|line| line.starts_with('#'))
        .map(|line| line.trim_start_matches('#').trim())
}

fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    page.lines().filter(move |line| {
        let fence = line.trim_start().starts_with("```");
        in_code ^= fence;
        !in_code && !fence
    })
}

/// The anchor that GitHub makes from a heading: lower case, dashes for spaces, no punctuation.
fn anchor(heading: &str) -> String {
    let kept = heading
        .chars()
        .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}
