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

/// The section of a page with this heading of the second level. Empty lines replace what precedes it, so that its lines
/// keep their numbers.
pub fn section(page: &str, heading: &str) -> anyhow::Result<String> {
    let Some((before, rest)) = page.split_once(&format!("\n## {heading}\n")) else {
        anyhow::bail!("the page has no section {heading:?}");
    };
    let body = rest.split_once("\n## ").map_or(rest, |(body, _)| body);
    Ok("\n".repeat(before.matches('\n').count() + 2) + body)
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_blocks_of_the_language_are_returned() {
        let page = "1. a\n\n   ```sh\n   b\n     c\n   ```\n```text\nd\n```\n```sh\ne\n```\n";
        assert_eq!(super::blocks(page, "sh"), ["b\n  c\n", "e\n"]);
    }
}
