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

/// What speaks for a working directory. The fields are in the order of their weight.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Evidence {
    /// The number of relative paths that lead to files, or into a directory of a volume.
    found_paths: usize,
    is_data_on_volume: bool,
    /// Never set for `/`. So that directory wins a tie unless something is mounted at or below [`WORKING_DIR`].
    is_in_use: bool,
}

/// A definition with relative paths may be written for etcd's image, or for an earlier release of ours.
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
    let has_files = usual
        .read_dir()
        .is_ok_and(|mut names| names.next().is_some());
    let for_usual = evidence(has_files || is_on_volume(usual));
    enter(Path::new(&earlier))?;
    if for_usual > evidence(false) {
        enter(usual)?;
    }
    Ok(())
}

/// For the present working directory. Any value may be a path.
fn evidence(is_in_use: bool) -> Evidence {
    let arguments = env::args_os()
        .skip(1)
        .filter_map(|word| word.into_string().ok());
    let arguments = Vec::from_iter(arguments);
    let (data_dir, values) =
        flags::data_dir_and_values(&arguments, &commands::definitions()).unzip();
    let texts = arguments.iter().chain(values.iter().flatten());
    let words = texts.flat_map(|text| text.split(['=', ','])).map(Path::new);
    let paths = BTreeSet::from_iter(words.chain(data_dir.as_deref()));
    Evidence {
        found_paths: paths.into_iter().filter(|path| is_found(path)).count(),
        is_data_on_volume: data_dir.as_deref().is_some_and(is_on_volume),
        is_in_use,
    }
}

/// A directory counts only with the files of a member, because `--name dev` does not mean `/dev`.
fn is_found(path: &Path) -> bool {
    let is_segment = |name: &str| is_own_segment(name) || is_etcd_segment(name);
    let is_prepared = |dir: &Path| dir.file_name().is_some() && dir.is_dir() && is_on_volume(dir);
    path.is_relative()
        && (path.is_file()
            || has_member(path)
            || find_file(path, is_segment).is_some()
            || path.parent().is_some_and(is_prepared))
}
