//! Turns the files that the manual links to into pages of the site.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use mainstay_tidy::{markdown, tree};

/// The folder of the site for files outside of `docs/`.
pub const FOLDER: &str = "repository";

pub struct Repository {
    files: Vec<String>,
    /// The files and folders outside of `docs/` to which a page links.
    linked: BTreeSet<String>,
}

/// Where the site has this file of the repository.
pub fn page_of(path: &str) -> String {
    match path.strip_prefix("docs/") {
        Some("README.md") => "index.md".to_owned(),
        Some(page) => page.to_owned(),
        // Web servers hide names that begin with a dot.
        None => format!("{FOLDER}/{}.md", path.trim_end_matches(".md")).replace("/.", "/dot-"),
    }
}

impl Repository {
    pub fn open() -> Result<Repository> {
        Ok(Repository {
            files: tree::files()?,
            linked: BTreeSet::new(),
        })
    }

    /// Returns the Markdown of the file at `path`, with links that work on the site.
    pub fn relink(&mut self, path: &str, text: &str) -> String {
        let to_root = "../".repeat(page_of(path).matches('/').count());
        let mut text = text.to_owned();
        for link in markdown::links(path, &text).into_iter().rev() {
            let anchor = link
                .anchor
                .map(|anchor| format!("#{anchor}"))
                .unwrap_or_default();
            text.replace_range(
                link.range,
                &format!("{to_root}{}{anchor}", page_of(&link.path)),
            );
            if !link.path.starts_with("docs/") {
                self.linked.insert(link.path);
            }
        }
        text
    }

    /// The Markdown of each linked file, and of the files to which those link.
    pub fn linked_files(mut self) -> Result<BTreeMap<String, String>> {
        let mut pages = BTreeMap::new();
        while let Some(path) = self
            .linked
            .iter()
            .find(|path| !pages.contains_key(*path))
            .cloned()
        {
            let text = self
                .as_markdown(&path)
                .with_context(|| format!("cannot show {path}"))?;
            let text = self.relink(&path, &text);
            pages.insert(path, text);
        }
        Ok(pages)
    }

    fn as_markdown(&self, path: &str) -> Result<String> {
        let file = tree::root()?.join(path);
        if file.is_dir() {
            return Ok(self.list(Path::new(path)));
        }
        let text = fs::read_to_string(&file)?;
        Ok(
            match file
                .extension()
                .unwrap_or_default()
                .to_string_lossy()
                .as_ref()
            {
                "md" => text,
                // mdBook would hide the lines of Rust that begin with `#`.
                "rs" => format!("# {path}\n\n~~~~~~rs\n{text}\n~~~~~~\n"),
                language => format!("# {path}\n\n~~~~~~{language}\n{text}\n~~~~~~\n"),
            },
        )
    }

    /// Links to the files of a folder. Those of its subfolders are only named, so that the site stays small.
    fn list(&self, folder: &Path) -> String {
        let name = folder.file_name().unwrap_or_default().display();
        let inside = self
            .files
            .iter()
            .filter_map(|file| Path::new(file).strip_prefix(folder).ok());
        let lines = inside.map(|file| match (file.components().count(), file.display()) {
            (1, file) => format!("- [`{file}`]({name}/{file})\n"),
            (_, file) => format!("- `{file}`\n"),
        });
        format!("# {}\n\n{}", folder.display(), String::from_iter(lines))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_out_of_the_manual_lead_to_added_pages() {
        let mut repository = Repository::open().unwrap();
        let text = "[a](../README.md) [b](keys.md#c) [d](../../deploy/debian) [e](../../.ci/run)";
        assert_eq!(
            repository.relink("docs/use/watch.md", text),
            "[a](../index.md) [b](../use/keys.md#c) [d](../repository/deploy/debian.md) [e](../repository/dot-ci/run.md)"
        );
        let pages = repository.linked_files().unwrap();
        assert!(
            pages["deploy/debian"].contains("(../../repository/deploy/debian/mainstay.service.md)")
        );
        assert!(pages["deploy/debian/mainstay.service"].contains("[Service]"));
        assert!(pages.contains_key(".ci/run") && !pages.contains_key("docs/use/keys.md"));
    }
}
