//! Finds files and functions that are longer than recommended.

use crate::tree::Source;

/// A file with more lines should probably be split.
pub const FILE_LINES: usize = 500;
/// A function with more lines probably does more than one thing, unless it is a table.
pub const FUNCTION_LINES: usize = 70;

/// A file or function that is longer than recommended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Oversized {
    /// `path`, or `path:line name` for a function.
    pub location: String,
    pub lines: usize,
}

/// The file itself, if it has more than [`FILE_LINES`] lines.
#[must_use]
pub fn long_file(source: &Source) -> Option<Oversized> {
    let lines = source.text.lines().count();
    (lines > FILE_LINES).then(|| Oversized {
        location: source.path.clone(),
        lines,
    })
}

/// The functions of a file that have more than [`FUNCTION_LINES`] lines.
///
/// Relies on rustfmt: a function ends at the closing brace with the indentation of its `fn`.
#[must_use]
pub fn long_functions(source: &Source) -> Vec<Oversized> {
    let mut found = Vec::new();
    let mut open_function: Option<(String, &str, usize)> = None;
    for (number, line) in source.text.lines().enumerate() {
        let code = line.trim_start();
        let indent = &line[..line.len() - code.len()];
        match &open_function {
            None => {
                if let Some(name) = name_of_function(code)
                    && !code.ends_with(';')
                    && !code.ends_with('}')
                {
                    open_function = Some((name.to_owned(), indent, number));
                }
            }
            Some((name, fn_indent, start)) => {
                let is_end = *fn_indent == indent && (code == "}" || code.ends_with(';'));
                if is_end {
                    let lines = number - start + 1;
                    if lines > FUNCTION_LINES {
                        let location = format!("{}:{} {name}", source.path, start + 1);
                        found.push(Oversized { location, lines });
                    }
                    open_function = None;
                }
            }
        }
    }
    found
}

/// The function's name, if the line begins a function.
fn name_of_function(line: &str) -> Option<&str> {
    const MODIFIERS: [&str; 8] = [
        "pub",
        "pub(crate)",
        "pub(super)",
        "const",
        "async",
        "unsafe",
        "extern",
        "\"C\"",
    ];
    let mut rest = line;
    loop {
        let (word, after) = rest.split_once(' ')?;
        if word == "fn" {
            return after.split(['(', '<']).next();
        }
        if !MODIFIERS.contains(&word) {
            return None;
        }
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(text: String) -> Source {
        Source {
            path: "a.rs".into(),
            text,
        }
    }

    #[test]
    fn long_functions_are_found() {
        let body = "        let a = 1;\n".repeat(FUNCTION_LINES);
        let text = format!(
            "impl A {{\n    pub async fn long<T>(\n        a: T,\n    ) {{\n{body}    }}\n}}\n"
        );
        let found = long_functions(&source(text));
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(found[0].location, "a.rs:2 long");
    }

    #[test]
    fn short_functions_and_declarations_are_ignored() {
        let text = "trait T {\n    fn a();\n    fn b(\n        &self,\n    );\n}\nfn c() {}\n"
            .to_owned()
            + &"// line\n".repeat(100);
        assert_eq!(long_functions(&source(text)), []);
    }

    #[test]
    fn long_files_are_found() {
        assert!(long_file(&source("\n".repeat(FILE_LINES))).is_none());
        assert_eq!(
            long_file(&source("\n".repeat(FILE_LINES + 1)))
                .unwrap()
                .lines,
            FILE_LINES + 1
        );
    }
}
