//! Reads the commands of a page, and the output that it shows.
//!
//! | in the page | what the reader does |
//! |---|---|
//! | a block `sh` | runs it in the first terminal, which keeps its variables, and waits for its end |
//! | a block `text` after it | expects this output. One command must fail for each line that begins with `Error:`, and no other |
//! | a block `sh terminal=2` | starts it in that terminal, after Ctrl-C for the previous command there |
//! | a block `text terminal=2` | waits until that terminal has printed this since the last such block |
//! | `<!-- terminal 2 prints TEXT -->` | waits until that terminal has printed this line, among others |
//! | `<!-- Ctrl-C in terminal 2 -->` | presses Ctrl-C, and waits until the command has ended |

use anyhow::{Result, bail};

/// Within a line, this stands for any text. As a whole line, it stands for any number of lines.
const ANY: &str = "…";

#[derive(Debug, PartialEq)]
pub enum Step {
    Run {
        script: String,
        shown: Option<String>,
    },
    Start {
        terminal: String,
        script: String,
    },
    Expect {
        terminal: String,
        shown: String,
    },
    CtrlC {
        terminal: String,
    },
}

/// The steps of a page, each with the number of its line.
pub fn steps(page: &str) -> Result<Vec<(usize, Step)>> {
    let mut steps = Vec::new();
    let mut lines = (1..).zip(page.lines());
    while let Some((number, line)) = lines.next() {
        if let Some(rest) = line.strip_prefix("<!-- Ctrl-C in terminal ") {
            let terminal = rest.trim_end_matches(" -->").to_owned();
            steps.push((number, Step::CtrlC { terminal }));
        }
        if let Some(rest) = line.strip_prefix("<!-- terminal ")
            && let Some((terminal, text)) = rest.trim_end_matches(" -->").split_once(" prints ")
        {
            let (terminal, shown) = (terminal.to_owned(), format!("{ANY}\n{text}\n{ANY}\n"));
            steps.push((number, Step::Expect { terminal, shown }));
        }
        let Some(info) = line.trim_start().strip_prefix("```") else {
            continue;
        };
        let block = lines.by_ref().take_while(|(_, line)| line.trim() != "```");
        let text: String = block.flat_map(|(_, line)| [line, "\n"]).collect();
        let step = match info.split_once(" terminal=") {
            Some(("sh", terminal)) => Step::Start {
                terminal: terminal.to_owned(),
                script: text,
            },
            Some(("text", terminal)) => Step::Expect {
                terminal: terminal.to_owned(),
                shown: text,
            },
            None if info == "sh" => Step::Run {
                script: text,
                shown: None,
            },
            None if info == "text" => match steps.last_mut() {
                Some((_, Step::Run { shown, .. })) if shown.is_none() => {
                    *shown = Some(text);
                    continue;
                }
                _ => bail!("the output in line {number} follows no command"),
            },
            None if ["mermaid", "rust"].contains(&info) => continue,
            _ => bail!("line {number}: the test cannot run a block `{info}`"),
        };
        steps.push((number, step));
    }
    Ok(steps)
}

/// Whether a page that shows `shown` is right about `output`. Empty lines at the end do not count.
pub fn matches(shown: &str, output: &str) -> bool {
    let shown = Vec::from_iter(shown.trim_end().lines());
    let output = Vec::from_iter(output.trim_end().lines());
    lines_match(&shown, &output)
}

fn lines_match(shown: &[&str], output: &[&str]) -> bool {
    match (shown, output) {
        ([], _) => output.is_empty(),
        ([ANY, rest @ ..], _) => (0..=output.len()).any(|at| lines_match(rest, &output[at..])),
        ([first, rest @ ..], [line, later @ ..]) => {
            line_matches(first, line) && lines_match(rest, later)
        }
        (_, []) => false,
    }
}

fn line_matches(shown: &str, line: &str) -> bool {
    let Some((start, rest)) = shown.split_once(ANY) else {
        return shown == line;
    };
    line.strip_prefix(start).is_some_and(|line| {
        let mut tails = (0..=line.len()).filter_map(|at| line.get(at..));
        tails.any(|tail| line_matches(rest, tail))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ellipsis_stands_for_other_text() {
        for (shown, output, expected) in [
            ("a\nb\n", "a\nb", true),
            ("a\n", "a\nb\n", false),
            ("a\nb\n", "a\n", false),
            ("a…c…\n", "abbcd\n", true),
            ("a…c\n", "abcd\n", false),
            ("a…c\n", "ab\nc\n", false),
            ("…\nb\n…\n", "b\n", true),
            ("…\nb\n", "x\ny\nb\n", true),
            ("…\nb\n", "b\nx\n", false),
        ] {
            assert_eq!(matches(shown, output), expected, "{shown:?}, {output:?}");
        }
    }

    #[test]
    fn no_block_is_skipped_silently() {
        assert!(steps("```bash\ntrue\n```\n").is_err());
        assert!(steps("```sh\ntrue\n```\n```text\na\n```\n```text\nb\n```\n").is_err());
    }
}
