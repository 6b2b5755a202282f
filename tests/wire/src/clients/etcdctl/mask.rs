/// Masks the parts of an output that may differ between two runs of the same command.
pub type Mask = fn(&str) -> String;

pub fn none(text: &str) -> String {
    text.to_owned()
}

/// Masks durations and sizes and sorts the lines, because endpoints respond in any order.
pub fn lines(text: &str) -> String {
    let mut lines: Vec<String> = text.lines().map(mask_measures).collect();
    lines.sort();
    lines.join("\n")
}

/// Like [`lines`], but for a table. Also removes the padding of the cells, which depends on the length of ids and sizes.
pub fn table(text: &str) -> String {
    let mut rows = Vec::new();
    for row in text.lines().filter(|line| line.starts_with('│')) {
        let cells: Vec<&str> = row.split('│').map(str::trim).collect();
        rows.push(cells.join(" | "));
    }
    lines(&rows.join("\n"))
}

/// Masks versions, sizes and raft counters in the output of `endpoint status`, as plain text or as a table.
pub fn status(text: &str) -> String {
    let (masked_text, separator) = match text.starts_with('┌') {
        true => (table(text), "|"),
        false => (lines(text), ","),
    };
    let mut rows = Vec::new();
    for row in masked_text.lines() {
        let mut cells: Vec<&str> = row.split(separator).map(str::trim).collect();
        // The columns: endpoint, id, version, storage version, size, in use, percentage not in
        // use, quota, leader, learner, term, index, applied index, errors, and two for a
        // downgrade.
        let first_column = usize::from(cells.first() == Some(&""));
        for column in [2, 3, 4, 5, 6, 10, 11, 12] {
            if let Some(cell) = cells.get_mut(first_column + column) {
                *cell = "*";
            }
        }
        rows.push(cells.join(separator));
    }
    rows.join("\n")
}

/// Masks raft counters, sizes and versions in the formats `fields` and `json`.
pub fn fields(text: &str) -> String {
    /// The names of the masked fields, in lower case and without underscores, because each format has its own
    /// spelling.
    const MASKED: &[&str] = &[
        "raftterm",
        "raftindex",
        "raftappliedindex",
        "dbsize",
        "dbsizeinuse",
        "version",
        "storageversion",
        "took",
        // The member that responded. The client chooses any of them.
        "memberid",
    ];
    let mut parts: Vec<String> = Vec::new();
    for line in text.split(['{', '[', '}', ']', ',', '\n']) {
        let name = line.trim().trim_start_matches('"').split('"').next();
        let name = name.unwrap_or_default().replace('_', "").to_lowercase();
        // Two fields are called `version`. Keep the version of a key, and mask the version of the server (3.x).
        let is_key_version = name == "version" && !line.contains("3.");
        if MASKED.contains(&name.as_str()) && !is_key_version {
            parts.push(format!("{name}=*"));
        } else {
            parts.push(line.to_owned());
        }
    }
    parts.sort();
    parts.join("\n")
}

/// The error output without the client's log lines, which contain addresses and times.
pub fn errors(text: &str) -> String {
    let kept: Vec<&str> = text.lines().filter(|line| !line.starts_with('{')).collect();
    kept.join("\n")
}

/// Replaces durations and sizes in a line.
fn mask_measures(line: &str) -> String {
    let is_time = |word: &str| {
        let amount = word.strip_suffix('s').unwrap_or_default();
        let amount = amount.trim_end_matches(['n', 'µ', 'm']);
        is_number(amount) && amount.contains('.')
    };
    let mut words: Vec<&str> = Vec::new();
    for word in line.split(' ') {
        if ["kB", "MB", "GB", "B"].contains(&word) && words.last().is_some_and(|n| is_number(n)) {
            words.pop();
            words.push("SIZE");
        } else {
            words.push(if is_time(word) { "TIME" } else { word });
        }
    }
    words.join(" ")
}

fn is_number(word: &str) -> bool {
    let is_digit = |letter: char| letter.is_ascii_digit() || letter == '.';
    !word.is_empty() && word.chars().all(is_digit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_durations_and_sizes_are_masked() {
        assert_eq!(mask_measures("20 kB of 3 keys"), "SIZE of 3 keys");
        assert_eq!(mask_measures("took = 2.06179ms"), "took = TIME");
    }

    #[test]
    fn a_masked_status_still_shows_leader_and_errors() {
        let line = "client-url-0, member-0, 3.7.1, 3.7.0, 20 kB, 16 kB, 20%, 2.1 GB, true, false, \
                    2, 5, 5, some error, , false";
        let row = status(line);
        assert!(row.starts_with("client-url-0,member-0,*"), "{row}");
        assert!(row.contains(",true,false,*,*,*,some error,"), "{row}");
    }
}
