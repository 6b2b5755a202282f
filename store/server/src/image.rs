//! What the program does as the entry point of the image that replaces etcd's image (`docs/etcd-image.md`).

use std::collections::BTreeSet;
use std::env;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::data_dir::foreign_data::{find_file, has_member, is_etcd_segment, is_own_segment};
use crate::data_dir::is_on_volume;
use crate::{commands, flags};

/// The working directory of etcd's image, and of ours.
const WORKING_DIR: &str = "/var/lib/etcd";
/// The image sets this variable to the working directory that it had in earlier releases.
const EARLIER_DIR_VARIABLE: &str = "MAINSTAY_EARLIER_WORKDIR";

/// etcd's image has no entry point, so its users name the program in the first argument. Returns only if that names none.
pub fn run_named_program() -> Result<()> {
    let mut arguments = env::args_os();
    let (Some(own), Some(first)) = (arguments.next(), arguments.next()) else {
        return Ok(());
    };
    let named = PathBuf::from(first);
    let is_flag = named.as_os_str().as_encoded_bytes().starts_with(b"-");
    let program = match named.file_name().and_then(|name| name.to_str()) {
        _ if is_flag => return Ok(()),
        // Without `/proc`, the path of this program is not known.
        Some("etcd" | "mainstay") => env::current_exe().unwrap_or(own.into()),
        Some("etcdctl" | "etcdutl") => named,
        _ => return Ok(()),
    };
    let error = Command::new(&program).args(arguments).exec();
    Err(error).with_context(|| format!("cannot run {}", program.display()))
}

/// A definition with relative paths may be written for etcd's image, or for an earlier release of ours. The directory in which more
/// of its paths lead to files wins. In a tie, [`WORKING_DIR`] wins only if it is in use: otherwise no path below it is on a volume.
pub fn choose_working_dir() -> Result<()> {
    let Some(earlier) = env::var_os(EARLIER_DIR_VARIABLE) else {
        return Ok(());
    };
    let usual = Path::new(WORKING_DIR);
    if !env::current_dir().is_ok_and(|dir| dir == usual) {
        return Ok(());
    }
    let enter = |dir: &Path| {
        env::set_current_dir(dir).with_context(|| format!("cannot enter {}", dir.display()))
    };
    let is_in_use = is_on_volume(usual)
        || usual
            .read_dir()
            .is_ok_and(|mut names| names.next().is_some());
    let for_usual = (count_found_paths(), is_in_use);
    enter(Path::new(&earlier))?;
    if for_usual > (count_found_paths(), false) {
        enter(usual)?;
    }
    Ok(())
}

/// Any value may be a path. A directory counts only with the files of a member, because `--name dev` does not mean `/dev`.
fn count_found_paths() -> usize {
    let arguments = env::args_os()
        .skip(1)
        .filter_map(|word| word.into_string().ok());
    let arguments = Vec::from_iter(arguments);
    let values = flags::all_values(&arguments, &commands::definitions()).unwrap_or_default();
    let words = arguments
        .iter()
        .chain(&values)
        .flat_map(|text| text.split(['=', ',']));
    let paths = BTreeSet::from_iter(words.filter(|word| !word.is_empty()).map(Path::new));
    let is_segment = |name: &str| is_own_segment(name) || is_etcd_segment(name);
    let is_found =
        |path: &Path| path.is_file() || has_member(path) || find_file(path, is_segment).is_some();
    paths
        .into_iter()
        .filter(|path| path.is_relative() && is_found(path))
        .count()
}
