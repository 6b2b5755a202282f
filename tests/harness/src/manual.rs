//! Reads the examples in the pages of the manual, so that tests can run them.

pub mod shown;

/// The code blocks of this language, in their order. Blocks in lists lose their indentation.
pub fn blocks(page: &str, language: &str) -> Vec<String> {
    let (mut blocks, mut lines) = (Vec::new(), page.lines());
    while let Some(line) = lines.next() {
        let Some((indent, name)) = line.split_once("```") else {
            continue;
        };
        let code = lines.by_ref().take_while(|line| line.trim() != "```");
        let code = code.flat_map(|line| [line.strip_prefix(indent).unwrap_or(line), "\n"]);
        let code: String = code.collect();
        if name == language {
            blocks.push(code);
        }
    }
    blocks
}

/// The anchor of a heading: lower case, dashes for spaces, no punctuation.
pub fn anchor(heading: &str) -> String {
    let kept = heading
        .chars()
        .filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

/// The section of a page with this heading or anchor, and its subsections. Empty lines replace what precedes it, so that its
/// lines keep their numbers.
pub fn section(page: &str, heading: &str) -> anyhow::Result<String> {
    let (mut text, mut level, mut in_code) = (String::new(), None, false);
    for line in page.lines() {
        in_code ^= line.trim_start().starts_with("```");
        let title = line.trim_start_matches('#');
        let depth = Some(line.len() - title.len()).filter(|depth| *depth > 0 && !in_code);
        match (level, depth) {
            (None, Some(_)) if anchor(title.trim()) == anchor(heading) => level = depth,
            (None, _) => {}
            (Some(level), Some(depth)) if depth <= level => break,
            (Some(_), _) => text += line,
        }
        text.push('\n');
    }
    anyhow::ensure!(level.is_some(), "the page has no section {heading:?}");
    Ok(text)
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_blocks_of_the_language_are_returned() {
        let page = "1. a\n\n   ```sh\n   b\n     c\n   ```\n```text\nd\n```\n```sh\ne\n```\n";
        assert_eq!(super::blocks(page, "sh"), ["b\n  c\n", "e\n"]);
    }

    #[test]
    fn a_section_has_its_subsections_and_ends_at_no_comment() {
        let page = "# A\n## B c\n```sh\n# d\n```\n### E\nf\n## G\n";
        let section = |heading| super::section(page, heading);
        assert_eq!(section("b-c").unwrap(), "\n\n```sh\n# d\n```\n### E\nf\n");
        assert_eq!(section("E").unwrap().trim(), "f");
        assert!(section("d").is_err());
    }
}
