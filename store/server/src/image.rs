//! What the program does as the entry point of the image that replaces etcd's image (`docs/etcd-image.md`).

use std::env;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::data_dir::{foreign_data, mount_id};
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
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Evidence {
    has_data: bool,
    has_volume_for_data: bool,
    /// The number of relative paths in the arguments and variables that lead somewhere.
    paths: usize,
}

/// A definition with relative paths may be written for etcd's image, or for an earlier release of ours.
pub fn choose_working_dir() -> Result<()> {
    let Some(earlier) = env::var_os(EARLIER_DIR_VARIABLE) else {
        return Ok(());
    };
    if !env::current_dir().is_ok_and(|dir| dir == Path::new(WORKING_DIR)) {
        return Ok(());
    }
    let enter = |dir: &Path| {
        env::set_current_dir(dir).with_context(|| format!("cannot enter {}", dir.display()))
    };
    let for_etcd = evidence();
    enter(Path::new(&earlier))?;
    let for_earlier = evidence();
    if for_earlier < for_etcd || for_earlier == Evidence::default() {
        enter(Path::new(WORKING_DIR))?;
    }
    Ok(())
}

/// For the present working directory.
fn evidence() -> Evidence {
    let arguments = Vec::from_iter(
        env::args_os()
            .skip(1)
            .filter_map(|word| word.into_string().ok()),
    );
    let data_dir = flags::data_dir(&arguments, &commands::definitions());
    let data_dir = data_dir.filter(|dir| dir.is_relative());
    let variables = flags::variables().filter(|(name, _)| name.starts_with("ETCD"));
    let words = arguments
        .into_iter()
        .chain(variables.map(|(_, value)| value));
    let leads_somewhere = |word: &String| {
        let path = Path::new(
            word.split_once('=')
                .map_or(word.as_str(), |(_, value)| value),
        );
        // A new file needs only its directory.
        let is_found = path.exists() || path.parent().is_some_and(Path::is_dir);
        is_found && path.is_relative() && path.file_name().is_some()
    };
    Evidence {
        has_data: data_dir.as_deref().is_some_and(foreign_data::has_member),
        has_volume_for_data: data_dir.as_deref().is_some_and(is_on_volume),
        paths: words.filter(leads_somewhere).count(),
    }
}

fn is_on_volume(relative: &Path) -> bool {
    let existing = Path::new(".").join(relative).ancestors().find_map(mount_id);
    existing != mount_id(Path::new("/"))
}
