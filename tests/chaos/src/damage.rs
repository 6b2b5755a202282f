//! Takes a file or directory away from a stopped member, and finds out whether the member refuses it.

use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use mainstay_harness::{command, member::Member};

/// A refusal must contain one of these, to tell the user what to do.
const ADVICE: [&str; 7] = [
    "mount",
    "restore",
    "replace",
    "remove ",
    "start with",
    "add it",
    "--",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    Missing,
    Empty,
    /// A copy from an earlier time, as after the restore of a backup.
    Older,
}

/// A damaged path, and what was there before.
#[derive(Debug)]
pub struct Damaged {
    path: PathBuf,
    original: PathBuf,
}

impl Damage {
    pub const ALL: [Damage; 3] = [Damage::Missing, Damage::Empty, Damage::Older];

    /// Moves `path` to `aside`, and puts the damaged form in its place. `older` is its older copy.
    ///
    /// # Errors
    /// If a file cannot be moved or created.
    pub fn apply(self, path: &Path, older: &Path, aside: &Path) -> anyhow::Result<Damaged> {
        remove(aside)?;
        fs::rename(path, aside)?;
        match self {
            Damage::Missing => {}
            Damage::Empty => {
                if aside.is_dir() {
                    fs::create_dir(path)?;
                } else {
                    fs::write(path, "")?;
                }
                fs::set_permissions(path, aside.metadata()?.permissions())?;
            }
            Damage::Older => copy(older, path)?,
        }
        Ok(Damaged {
            path: path.to_owned(),
            original: aside.to_owned(),
        })
    }
}

impl Damaged {
    /// Puts the original back, as a user does who mounts the right volume.
    ///
    /// # Errors
    /// If a file cannot be removed or moved.
    pub fn undo(self) -> io::Result<()> {
        remove(&self.path)?;
        fs::rename(self.original, self.path)
    }
}

/// Replaces `to` with a copy of the file or directory `from`.
///
/// # Errors
/// If the copy fails.
pub fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    remove(to)?;
    let mut cp = Command::new("cp");
    command::output(cp.args(["-a", "--sparse=always"]).arg(from).arg(to)).map(drop)
}

fn remove(path: &Path) -> io::Result<()> {
    match path.metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}

/// Checks that a member that does not serve has logged an error that says what to do.
///
/// # Errors
/// If it has not. The error contains the last line of its log.
pub fn check_advice(member: &Member) -> anyhow::Result<()> {
    let log = member.log_since_start()?.to_lowercase();
    let is_error = |line: &&str| ["error", "fatal"].iter().any(|word| line.contains(word));
    let mut errors = log.lines().filter(is_error);
    anyhow::ensure!(
        errors.any(|line| ADVICE
            .iter()
            .any(|word| line.replace(".mount", "").contains(word))),
        "{} does not say what to do: {}",
        member.name,
        member.log_tail(1).trim()
    );
    Ok(())
}

impl fmt::Display for Damage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Damage::Missing => "missing",
            Damage::Empty => "empty",
            Damage::Older => "an older copy",
        })
    }
}
