//! What the user probably meant by a name that does not exist.

use super::removed;
use super::table::{self, Status};

/// The shortest beginning of a name that is taken for the whole name.
const PREFIX_CHARACTERS_MIN: usize = 4;
/// Longer texts are not compared, because the comparison takes quadratic time.
const NAME_BYTES_MAX: usize = 100;

/// A shorter name may have one typing error and still mean a setting. Others may have two.
const LONG_NAME_CHARACTERS: usize = 12;
/// Other names that people use, and the names of today.
const SYNONYMS: [(&str, &str); 7] = [
    ("ca-file", "trusted-ca-file"),
    ("peer-ca-file", "peer-trusted-ca-file"),
    ("trusted-ca", "trusted-ca-file"),
    ("peer-trusted-ca", "peer-trusted-ca-file"),
    ("data-directory", "data-dir"),
    ("conf-file", "config-file"),
    ("config-path", "config-file"),
];

/// The flags for which `given` almost certainly stands. `spellings` has the valid names, each with its flag. This is
/// stricter than [`advice`], because it can stop a start.
pub fn meant(
    given: &str,
    spellings: impl Iterator<Item = (&'static str, &'static str)>,
) -> Vec<&'static str> {
    if given.len() > NAME_BYTES_MAX {
        return Vec::new();
    }
    let letters = |name: &str| name.to_ascii_lowercase().replace(['-', '_'], "");
    // People also write the names of variables into a file.
    let given = letters(given).trim_start_matches("etcd").to_owned();
    let synonym = SYNONYMS.iter().find(|(other, _)| letters(other) == given);
    let given = synonym.map_or(given, |(_, name)| letters(name));
    let errors_max = if given.len() < LONG_NAME_CHARACTERS {
        1
    } else {
        2
    };
    let rated = Vec::from_iter(
        spellings.map(|(name, flag)| (strsim::osa_distance(&given, &letters(name)), flag)),
    );
    let fewest = rated
        .iter()
        .map(|(errors, _)| *errors)
        .fold(errors_max, usize::min);
    let closest = rated.into_iter().filter(|(errors, _)| *errors == fewest);
    closest.map(|(_, flag)| flag).collect()
}

/// Text to append to the message about an unknown flag, variable or key; empty if there is no advice.
/// `spell` writes the name of a flag in the form that the user has used.
pub fn advice(name: &str, spell: impl Fn(&str) -> String) -> String {
    if let Some(replacement) = removed::replacement(name) {
        return format!(" (removed from etcd: {replacement})");
    }
    let used = table::all().filter(|flag| flag.status == Status::Used);
    let closest = closest(name, used.map(|flag| flag.name));
    question(closest.filter(|flag| *flag != name).map(spell))
}

/// Like [`advice`], for an argument without dashes.
pub fn command(argument: &str, program: &clap::Command) -> String {
    if let Some(command) = program.find_subcommand(argument) {
        return question(Some(format!(
            "`mainstay {command}`, without flags before it"
        )));
    }
    let visible = || program.get_subcommands().filter(|it| !it.is_hide_set());
    let parents = visible().filter(|command| command.find_subcommand(argument).is_some());
    let mut meant = Vec::from_iter(parents.map(|parent| format!("`mainstay {parent} {argument}`")));
    if meant.is_empty() {
        let names = visible().map(clap::Command::get_name);
        let aliases = visible().flat_map(clap::Command::get_all_aliases);
        let command = closest(argument, names.chain(aliases));
        let command = command.and_then(|name| program.find_subcommand(name));
        meant.extend(command.map(|command| format!("`mainstay {command}`")));
    }
    question((!meant.is_empty()).then(|| meant.join(" or ")))
}

fn question(meant: Option<String>) -> String {
    meant.map_or_else(String::new, |meant| format!(" (did you mean {meant}?)"))
}

/// The name that differs by the fewest typing errors, or else the only name that begins with `given`.
fn closest<'a>(given: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if given.len() > NAME_BYTES_MAX {
        return None;
    }
    let given = given.to_ascii_lowercase().replace('_', "-");
    let names: Vec<&str> = names.collect();
    let errors = |name: &&str| strsim::osa_distance(&given, name);
    let errors_max = (given.len() / 4).clamp(1, 3);
    let mistyped = names.iter().copied().min_by_key(errors);
    mistyped
        .filter(|name| errors(name) <= errors_max)
        .or_else(|| {
            let mut longer = names.into_iter().filter(|name| name.starts_with(&given));
            let first = longer.next()?;
            (given.len() >= PREFIX_CHARACTERS_MIN && longer.next().is_none()).then_some(first)
        })
}

#[cfg(test)]
mod tests {
    use super::super::tests::settings;

    #[test]
    fn a_mistyped_argument_gets_a_suggestion() {
        for (argument, meant) in [
            ("--datadir=x", "--data-dir"),
            ("--data_dir=x", "--data-dir"),
            ("--listen-client-url=x", "--listen-client-urls"),
            ("--Election-Timeuot=1", "--election-timeout"),
            ("--quota=1", "--quota-backend-bytes"),
            ("delete", "`mainstay del`, without flags"),
            ("snapshto", "`mainstay snapshot`?"),
            (
                "restore",
                "`mainstay snapshot restore` or `mainstay archive restore`",
            ),
        ] {
            let error = settings(&[argument], &[]).unwrap_err();
            assert!(error.contains(&format!("(did you mean {meant}")), "{error}");
        }
    }

    #[test]
    fn a_name_that_resembles_none_or_many_gets_no_suggestion() {
        for argument in ["--port=1", "--listen=x", "--frobnicate", "serve"] {
            let error = settings(&[argument], &[]).unwrap_err();
            assert!(!error.contains("did you mean"), "{error}");
        }
    }
}
