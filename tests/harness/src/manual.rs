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

#[cfg(test)]
mod tests {
    #[test]
    fn only_blocks_of_the_language_are_returned() {
        let page = "1. a\n\n   ```sh\n   b\n     c\n   ```\n```text\nd\n```\n```sh\ne\n```\n";
        assert_eq!(super::blocks(page, "sh"), ["b\n  c\n", "e\n"]);
    }
}
