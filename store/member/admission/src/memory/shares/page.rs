//! Generates the table of shares in `docs/internals/memory.md`.

use super::*;

const PAGE: &str = "../../../docs/internals/memory.md";
const HEAD: &str = "| share | of the limit | at 256 MiB | for what |\n|---|---|---|---|\n";

fn size(bytes: usize) -> String {
    match bytes {
        MIB.. => format!("{} MiB", (bytes + MIB / 2) / MIB),
        _ => format!("{} KiB", bytes / KIB),
    }
}

fn row((name, rule, reason): &(&str, Rule, &str)) -> String {
    let bounds = match (rule.least, rule.most) {
        (0, usize::MAX) => String::new(),
        (0, most) => format!(", at most {}", size(most)),
        (least, usize::MAX) => format!(", at least {}", size(least)),
        (least, most) => format!(", {} to {}", size(least), size(most)),
    };
    let (fraction, example) = ((rule.numerator, rule.denominator), size(rule.of(256 * MIB)));
    format!(
        "| `{name}` | {}/{}{bounds} | {example} | {} |\n",
        fraction.0,
        fraction.1,
        reason.trim()
    )
}

#[test]
fn the_page_has_all_shares() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (before, rest) = page.split_once(HEAD).unwrap();
    let (_, after) = rest.split_once("\n\n").unwrap();
    let wanted = format!(
        "{before}{HEAD}{}\n{after}",
        String::from_iter(ROWS.iter().map(row))
    );
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return std::fs::write(PAGE, wanted).unwrap();
    }
    assert!(page == wanted, "run this test with UPDATE_GOLDEN=1");
}
