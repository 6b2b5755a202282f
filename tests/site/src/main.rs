//! A preprocessor of mdBook for the site of the manual. The pages link to files outside of `docs/`, such as samples and
//! `ARCHITECTURE.md`. This program adds those files to the book, so that the site needs no address of the repository.
//!
//! `book.toml` has the settings of the site. Read next: `repository.rs`.

mod repository;

use std::io;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::repository::{FOLDER, Repository};

const TITLE: &str = "Files of the repository";

fn main() -> Result<()> {
    // With arguments, mdBook only asks whether we support its output format.
    if std::env::args().len() > 1 {
        return Ok(());
    }
    let [_context, mut book]: [Value; 2] = serde_json::from_reader(io::stdin().lock())?;
    let items = book["items"]
        .as_array_mut()
        .context("the book has no items")?;
    let mut repository = Repository::open()?;
    relink(items, &mut repository)?;

    // mdBook takes the depth in the table of contents from the number.
    let number = items.len();
    let files = (1..)
        .zip(repository.linked_files()?)
        .map(|(index, (path, text))| {
            chapter(
                &path,
                &repository::page_of(&path),
                &text,
                &[number, index],
                &[],
            )
        });
    let text = format!(
        "# {TITLE}\n\nThe manual links to these files. The table of contents lists them below this page.\n"
    );
    items.push(json!("Separator"));
    items.push(chapter(
        TITLE,
        &format!("{FOLDER}/index.md"),
        &text,
        &[number],
        &Vec::from_iter(files),
    ));
    Ok(serde_json::to_writer(io::stdout().lock(), &book)?)
}

fn relink(items: &mut [Value], repository: &mut Repository) -> Result<()> {
    for chapter in items.iter_mut().filter_map(|item| item.get_mut("Chapter")) {
        if let (Some(path), Some(text)) =
            (chapter["source_path"].as_str(), chapter["content"].as_str())
        {
            chapter["content"] = repository.relink(&format!("docs/{path}"), text).into();
        }
        relink(
            chapter["sub_items"]
                .as_array_mut()
                .context("a chapter has no items")?,
            repository,
        )?;
    }
    Ok(())
}

fn chapter(name: &str, path: &str, text: &str, number: &[usize], below: &[Value]) -> Value {
    json!({"Chapter": {
        "name": name, "content": text, "number": number, "sub_items": below,
        "path": path, "source_path": path, "parent_names": [],
    }})
}
