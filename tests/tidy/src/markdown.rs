//! The links and anchors of a Markdown page, as GitHub and mdBook read them.

use std::collections::HashMap;
use std::ops::Range;

use pulldown_cmark::{Event, LinkType, Options, Parser, Tag, TagEnd};

/// A link or an image whose target is in the repository.
#[derive(Debug, PartialEq, Eq)]
pub struct Link {
    /// Where the page has the text of the target.
    pub range: Range<usize>,
    /// Relative to the root of the checkout.
    pub path: String,
    pub anchor: Option<String>,
}

fn parse(text: &str) -> Parser<'_> {
    Parser::new_ext(text, Options::ENABLE_TABLES)
}

/// The links of the page at `path`, in the order of their targets in the text.
pub fn links(path: &str, text: &str) -> Vec<Link> {
    let mut found = Vec::new();
    for (event, range) in parse(text).into_offset_iter() {
        let Event::Start(
            Tag::Link {
                link_type,
                dest_url,
                ..
            }
            | Tag::Image {
                link_type,
                dest_url,
                ..
            },
        ) = event
        else {
            continue;
        };
        if link_type == LinkType::Email || dest_url.contains(':') {
            continue;
        }
        // A link in the style of a reference has its target in another line.
        let in_link = text[range.clone()]
            .rfind(&*dest_url)
            .map(|at| range.start + at);
        let defined = || {
            text.find(&format!("]: {dest_url}"))
                .map(|at| at + "]: ".len())
        };
        let Some(start) = in_link.or_else(defined) else {
            continue;
        };
        let (file, anchor) = split_anchor(&dest_url);
        found.push(Link {
            range: start..start + dest_url.len(),
            path: resolve(path, file),
            anchor: anchor.map(str::to_owned),
        });
    }
    found.sort_by_key(|link| link.range.start);
    found.dedup();
    found
}

pub fn split_anchor(target: &str) -> (&str, Option<&str>) {
    target
        .split_once('#')
        .map_or((target, None), |(file, anchor)| (file, Some(anchor)))
}

fn resolve(page: &str, file: &str) -> String {
    if file.is_empty() {
        return page.to_owned();
    }
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in file.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            name => parts.push(name),
        }
    }
    parts.join("/")
}

/// The anchors of all headings. A heading that the page repeats gets a number.
pub fn anchors(text: &str) -> Vec<String> {
    let (mut found, mut heading) = (Vec::new(), String::new());
    let mut repeats: HashMap<String, usize> = HashMap::new();
    for event in parse(text) {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(part) | Event::Code(part) => heading += &part,
            Event::End(TagEnd::Heading(_)) => {
                let anchor = mainstay_harness::manual::anchor(&heading);
                let count = repeats
                    .entry(anchor.clone())
                    .and_modify(|count| *count += 1)
                    .or_default();
                found.push(match *count {
                    0 => anchor,
                    count => format!("{anchor}-{count}"),
                });
            }
            _ => {}
        }
    }
    found
}

/// What a browser takes for HTML tags, and does not show. Comments and line breaks are left out.
pub fn tags(text: &str) -> Vec<String> {
    let html = parse(text).filter_map(|event| match event {
        Event::Html(html) | Event::InlineHtml(html) => Some(html.trim().to_owned()),
        _ => None,
    });
    html.filter(|html| html.starts_with('<') && !html.starts_with("<!--") && html != "<br>")
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_resolved_and_code_has_none() {
        let text = "[a\nb](../x.md#y) `[c](no.md)` ![d](./e.svg) [f](#g) [h](https://a.example) [i][j]\n\n[j]: ../../k/\n\n```\n[l](no.md)\n```\n";
        let found = links("docs/use/page.md", text);
        let found = Vec::from_iter(found.iter().map(|link| {
            (
                &text[link.range.clone()],
                &*link.path,
                link.anchor.as_deref(),
            )
        }));
        let expected = [
            ("../x.md#y", "docs/x.md", Some("y")),
            ("./e.svg", "docs/use/e.svg", None),
            ("#g", "docs/use/page.md", Some("g")),
            ("../../k/", "k", None),
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn anchors_have_no_punctuation_and_are_unique() {
        let text = "# Bitnami's `--flag`\n```sh\n# no\n```\n## Go back\n### Go back\n";
        assert_eq!(anchors(text), ["bitnamis---flag", "go-back", "go-back-1"]);
    }

    #[test]
    fn a_placeholder_outside_of_code_is_a_tag() {
        assert_eq!(
            tags("<!-- a -->\n\n`<name>` and <cluster>-ca"),
            ["<cluster>"]
        );
    }
}
