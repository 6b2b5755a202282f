//! What the user probably meant by a name that does not exist.

use super::removed;
use super::table::{self, Status};

/// The shortest beginning of a name that is taken for the whole name.
const PREFIX_CHARACTERS_MIN: usize = 4;
/// Longer texts are not compared, because the comparison takes quadratic time.
const NAME_BYTES_MAX: usize = 100;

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
    let mut commands = program.get_subcommands();
    if let Some(parent) = commands.find(|command| command.find_subcommand(argument).is_some()) {
        return question(Some(format!("`mainstay {parent} {argument}`")));
    }
    let commands = program.get_subcommands().map(clap::Command::get_name);
    question(match closest(argument, commands) {
        Some(command) if command == argument => {
            Some(format!("`mainstay {command}`, without flags before it"))
        }
        Some(command) => Some(format!("`mainstay {command}`")),
        None => closest(argument, ["help", "version"].into_iter()).map(|flag| format!("--{flag}")),
    })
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
            ("help", "--help"),
            ("snapshto", "`mainstay snapshot`?"),
            ("restore", "`mainstay snapshot restore`?"),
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
