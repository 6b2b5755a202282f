//! A setting that protects or locates data is never silently ignored.
//!
//! Precedence is etcd's, so a setting beside a config file, in the wrong section or with a wrong name does not take effect.
//! The readers of flags, variables and files note each such setting. The member refuses to start if one of them would have
//! kept data from being open or lost.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use mainstay_transport::is_local_url;

use super::check::data_dir;
use super::error::FlagError;
use super::name::{self, Name};
use super::table::{Flag, find};
use super::urls::is_tls;
use super::values::{Values, items};
use super::{config_file, env, go, tls};
use crate::data_dir::foreign_data::has_member;
use crate::data_dir::{MEMBER, WAL};

/// A setting that does not take effect.
#[derive(Clone, Debug)]
pub struct Unheeded {
    pub source: Source,
    /// The flags that the user may have meant.
    pub flags: Vec<&'static str>,
    pub value: String,
}

/// How and where the user wrote a setting.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Source {
    #[error("--{0}")]
    Flag(&'static str),
    #[error("the variable {0}")]
    Variable(String),
    #[error("the key {path} {place}")]
    Key { path: String, place: String },
}

/// What the member would do without a setting.
#[derive(Clone, Copy, Debug, thiserror::Error)]
enum Harm {
    #[error("the member would be less protected than it asks for")]
    Open,
    #[error("the member would keep its data in another place")]
    OtherPlace,
    #[error("the member would form a new, empty cluster")]
    NewCluster,
}

/// `values` are the settings in effect.
pub fn check(values: &Values) -> Result<(), FlagError> {
    for setting in &values.unheeded {
        let harms = (setting.flags.iter()).map(|name| {
            let flag = find(name)?;
            Some((flag, harm(values, flag, setting)?))
        });
        // A name that can mean several flags does no harm if one of them is in effect.
        let harms: Option<Vec<_>> = harms.collect();
        let Some(&(flag, harm)) = harms.iter().flatten().next() else {
            continue;
        };
        let correction = match &values.file {
            Some(file) => format!(
                "set {} once in {file}, which replaces all flags and variables",
                config_file::path_of(flag.name)
            ),
            None => format!("use --{flag} or {}", env::variable_of(flag.name)),
        };
        let effective = match flag.name {
            "data-dir" => data_dir(values).display().to_string(),
            _ => values.text(flag).to_owned(),
        };
        return Err(FlagError::new(format!(
            "{} is ignored, so {harm}. If the value in effect, {effective:?}, is right, remove the setting. For the value {:?}, \
             {correction}",
            setting.source, setting.value
        )));
    }
    Ok(())
}

/// `None` if the setting is in effect, or if the data is as safe without it.
fn harm(values: &Values, flag: &'static Flag, setting: &Unheeded) -> Option<Harm> {
    let (asked, is_new) = (setting.value.as_str(), || !has_member(&data_dir(values)));
    // A unit may set the variable for every installation, and have left a member there, as Debian's does.
    let is_overruled = flag.name == "data-dir"
        && values.is_set(flag)
        && matches!(setting.source, Source::Variable(_));
    if asked.is_empty() || (is_overruled && !is_new()) {
        return None;
    }
    if is_less_protected(values, flag, asked) {
        Some(Harm::Open)
    } else if is_other_place(values, flag, asked, is_new) {
        Some(Harm::OtherPlace)
    } else {
        (forms_cluster_instead(values, flag, asked) && is_new()).then_some(Harm::NewCluster)
    }
}

fn is_less_protected(values: &Values, flag: &'static Flag, asked: &str) -> bool {
    let effective = values.text(flag);
    let (side, setting) = match flag.name.strip_prefix("peer-") {
        Some(setting) => (&tls::PEER, setting),
        None => (&tls::CLIENT, flag.name),
    };
    let has = |flag: Name| !values.text(flag).is_empty();
    let encrypts = |side: &tls::FlagNames| has(side.cert) || values.boolean(side.auto);
    let uses_tls = || encrypts(&tls::CLIENT) || encrypts(&tls::PEER);
    let switch = go::boolean(asked).ok();
    match setting {
        "cert-file" | "key-file" => !encrypts(side),
        "auto-tls" => switch == Some(true) && !encrypts(side),
        // A trusted CA alone makes the member require certificates.
        "client-cert-auth" => switch == Some(true) && !has(side.trusted_ca),
        "trusted-ca-file" | "client-crl-file" | "crl-file" => !has_same_content(asked, effective),
        "client-cert-allowed-cn"
        | "client-cert-allowed-hostname"
        | "cert-allowed-cn"
        | "cert-allowed-hostname" => effective.is_empty() || allows_more(effective, asked),
        "cors" | "host-whitelist" => allows_more(effective, asked),
        "cipher-suites" => {
            uses_tls()
                && values.text(name::TLS_MIN_VERSION) != "TLS1.3"
                && (effective.is_empty() || allows_more(effective, asked))
        }
        "tls-min-version" => uses_tls() && asked == "TLS1.3" && effective != asked,
        "enable-grpc-gateway" | "skip-client-san-verification" | "unsafe-no-fsync" => {
            switch == Some(false) && go::boolean(effective) == Ok(true)
        }
        "listen-client-urls" | "listen-client-http-urls" | "listen-peer-urls" => {
            let loses = |quality: fn(&str) -> bool| {
                items(asked).all(quality) && !items(effective).all(quality)
            };
            // Only this machine reaches a local URL.
            loses(is_local_url) || (loses(is_tls) && !items(effective).all(is_local_url))
        }
        _ => false,
    }
}

fn allows_more(effective: &str, asked: &str) -> bool {
    let asked = BTreeSet::from_iter(items(asked));
    !asked.contains("*") && items(effective).any(|item| !asked.contains(item))
}

fn has_same_content(one: &str, other: &str) -> bool {
    let contents = fs::read(one).ok().zip(fs::read(other).ok());
    one == other || contents.is_some_and(|(one, other)| one == other)
}

/// A member that has its data may go on beside a leftover setting that leads to none.
fn is_other_place(
    values: &Values,
    flag: &'static Flag,
    asked: &str,
    is_new: impl Fn() -> bool,
) -> bool {
    let (data, dir) = (data_dir(values), Path::new(asked));
    match flag.name {
        "data-dir" => !is_same_place(dir, &data) && (has_member(dir) || is_new()),
        "wal-dir" => {
            let effective = match values.text(flag) {
                "" => data.join(MEMBER).join(WAL),
                given => PathBuf::from(given),
            };
            let has_files = dir.read_dir().is_ok_and(|mut files| files.next().is_some());
            !is_same_place(dir, &effective) && (has_files || is_new())
        }
        "name" => {
            let named = PathBuf::from(format!("{asked}.etcd"));
            values.text(name::DATA_DIR).is_empty()
                && !is_same_place(&named, &data)
                && has_member(&named)
        }
        _ => false,
    }
}

/// The directories need not exist.
fn is_same_place(one: &Path, other: &Path) -> bool {
    let resolved = |path: &Path| {
        let path = std::path::absolute(path).ok()?;
        (path.ancestors()).find_map(|base| {
            Some(
                base.canonicalize()
                    .ok()?
                    .join(path.strip_prefix(base).ok()?),
            )
        })
    };
    one == other || resolved(one).is_some_and(|one| Some(one) == resolved(other))
}

/// Whether a member without data would form a cluster, although the setting tells it to get its data elsewhere.
fn forms_cluster_instead(values: &Values, flag: &'static Flag, asked: &str) -> bool {
    const SOURCES_OF_MEMBERS: [Name; 4] = [
        name::INITIAL_CLUSTER,
        name::DISCOVERY_SRV,
        name::DISCOVERY_ENDPOINTS,
        name::MEMBERSHIP_INTENT_FILE,
    ];
    let is_alone = !SOURCES_OF_MEMBERS.iter().any(|flag| values.is_set(*flag));
    match flag.name {
        "initial-cluster-state" => asked == "existing" && values.text(flag) != asked,
        "require-etcd-data" => {
            go::boolean(asked) == Ok(true) && !values.boolean(name::REQUIRE_ETCD_DATA)
        }
        "initial-cluster" => {
            let names = items(asked).filter_map(|member| Some(member.split_once('=')?.0));
            is_alone && BTreeSet::from_iter(names).len() > 1
        }
        _ => {
            is_alone
                && SOURCES_OF_MEMBERS
                    .iter()
                    .any(|it| it.flag().name == flag.name)
        }
    }
}
