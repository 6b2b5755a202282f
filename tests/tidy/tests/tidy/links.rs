//! Checks the links of all Markdown pages, and the pages of the manual that other files name.

use std::collections::BTreeSet;
use std::fs;

use anyhow::Result;
use mainstay_tidy::{markdown, tree};

/// The doctor's findings name their pages without `docs/`.
const DOCTOR: &str = "store/tools/doctor/src/rules.rs";
/// The tests in these folders name pages that do not exist.
const WITH_EXAMPLES: [&str; 2] = ["tests/tidy/", "tests/site/src/"];

fn exists(path: &str, anchor: Option<&str>) -> bool {
    let file = tree::root().unwrap().join(path);
    let has = |anchor: &str| {
        fs::read_to_string(&file)
            .is_ok_and(|text| markdown::anchors(&text).iter().any(|found| found == anchor))
    };
    file.exists() && anchor.is_none_or(has)
}

/// The words of a text that are paths of Markdown files, with their anchors.
fn named_pages(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"/#._-".contains(c));
    let words = words.map(|word| word.trim_end_matches('.'));
    words.filter(|word| markdown::split_anchor(word).0.ends_with(".md"))
}

fn assert_none(broken: &[String]) {
    assert!(broken.is_empty(), "missing:\n{}", broken.join("\n"));
}

#[test]
fn markdown_links_point_to_existing_files_and_headings() -> Result<()> {
    let mut broken = Vec::new();
    for page in tree::sources(".md")? {
        for link in markdown::links(&page.path, &page.text) {
            if !exists(&link.path, link.anchor.as_deref()) {
                broken.push(format!("{} -> {}", page.path, &page.text[link.range]));
            }
        }
    }
    assert_none(&broken);
    Ok(())
}

#[test]
fn messages_alerts_charts_and_comments_name_existing_pages_and_headings() -> Result<()> {
    let (mut broken, mut count) = (Vec::new(), 0);
    for file in tree::files()?
        .iter()
        .filter(|file| !WITH_EXAMPLES.iter().any(|folder| file.starts_with(folder)))
    {
        let bytes = fs::read(tree::root()?.join(file))?;
        for word in
            named_pages(&String::from_utf8_lossy(&bytes)).filter(|word| !word.starts_with("//"))
        {
            let target = match ["docs/", "deploy/"]
                .iter()
                .find_map(|folder| word.find(folder))
            {
                Some(start) => word[start..].to_owned(),
                None if file == DOCTOR => format!("docs/{word}"),
                None => continue,
            };
            let (path, anchor) = markdown::split_anchor(&target);
            count += 1;
            if !exists(path, anchor) {
                broken.push(format!("{file} -> {target}"));
            }
        }
    }
    assert!(count > 100, "only {count} pages are named");
    assert_none(&broken);
    Ok(())
}

#[test]
fn the_contents_list_each_page_of_the_manual() -> Result<()> {
    let pages = tree::sources(".md")?;
    let manual = pages.iter().filter(|page| page.path.starts_with("docs/"));
    let mut unlisted = BTreeSet::from_iter(manual.map(|page| page.path.clone()));
    let contents = "docs/SUMMARY.md";
    unlisted.remove(contents);
    for link in markdown::links(contents, &fs::read_to_string(tree::root()?.join(contents))?) {
        unlisted.remove(&link.path);
    }
    assert!(unlisted.is_empty(), "{contents} lacks {unlisted:?}");
    Ok(())
}

#[test]
fn no_text_of_a_page_is_taken_for_html() -> Result<()> {
    for page in tree::sources(".md")? {
        let tags = markdown::tags(&page.text);
        assert!(tags.is_empty(), "{}: put {tags:?} in backticks", page.path);
    }
    Ok(())
}
