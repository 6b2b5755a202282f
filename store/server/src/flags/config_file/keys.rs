//! The keys of a config file, and their flags. A path is a key with its sections, in lower case.

use crate::flags::suggest;
use crate::flags::table::{self, Flag, Kind, find};

const CLIENT_SKIP_SAN: Flag = table::flag(
    "client-transport-security.skip-client-san-verification",
    "false",
    Kind::Bool,
    "",
    "Either value is right: neither etcd nor Mainstay compares a client's address with its certificate.",
);

const ONLY_IN_FILES: [&Flag; 1] = [&CLIENT_SKIP_SAN];

/// The sections that decide who may connect, and whom this member trusts.
const SECURITY_SECTIONS: [&str; 6] = [
    "client-transport-security",
    "peer-transport-security",
    "clienttlsinfo",
    "peertlsinfo",
    "secure",
    "auth",
];

/// The path of a section, and its keys with their flags.
type Section = (
    &'static [&'static str],
    &'static [(&'static str, &'static str)],
);

const SECTIONS: &[Section] = &[
    (
        &["client-transport-security"],
        &[
            ("cert-file", "cert-file"),
            ("key-file", "key-file"),
            ("client-cert-file", "client-cert-file"),
            ("client-key-file", "client-key-file"),
            ("client-cert-auth", "client-cert-auth"),
            ("trusted-ca-file", "trusted-ca-file"),
            ("auto-tls", "auto-tls"),
            ("allowed-cn", "client-cert-allowed-cn"),
            ("allowed-hostname", "client-cert-allowed-hostname"),
            ("skip-client-san-verification", CLIENT_SKIP_SAN.name),
        ],
    ),
    (
        &["peer-transport-security"],
        &[
            ("cert-file", "peer-cert-file"),
            ("key-file", "peer-key-file"),
            ("client-cert-file", "peer-client-cert-file"),
            ("client-key-file", "peer-client-key-file"),
            ("client-cert-auth", "peer-client-cert-auth"),
            ("trusted-ca-file", "peer-trusted-ca-file"),
            ("auto-tls", "peer-auto-tls"),
            ("allowed-cn", "peer-cert-allowed-cn"),
            ("allowed-hostname", "peer-cert-allowed-hostname"),
            (
                "skip-client-san-verification",
                "peer-skip-client-san-verification",
            ),
        ],
    ),
    // etcd's files have no other key for a revocation list.
    (&["clienttlsinfo"], &[("crlfile", "client-crl-file")]),
    (&["peertlsinfo"], &[("crlfile", "peer-crl-file")]),
    (
        &["socket-options"],
        &[
            ("reuse-port", "socket-reuse-port"),
            ("reuse-address", "socket-reuse-address"),
        ],
    ),
    (&["discovery-config"], &[("token", "discovery-token")]),
    (
        &["discovery-config", "client"],
        &[
            ("endpoints", "discovery-endpoints"),
            ("dial-timeout", "discovery-dial-timeout"),
            ("request-timeout", "discovery-request-timeout"),
            ("keepalive-time", "discovery-keepalive-time"),
            ("keepalive-timeout", "discovery-keepalive-timeout"),
        ],
    ),
    (
        &["discovery-config", "client", "secure"],
        &[
            ("cert", "discovery-cert"),
            ("key", "discovery-key"),
            ("cacert", "discovery-cacert"),
            ("insecure-transport", "discovery-insecure-transport"),
            (
                "insecure-skip-tls-verify",
                "discovery-insecure-skip-tls-verify",
            ),
        ],
    ),
    (
        &["discovery-config", "client", "auth"],
        &[
            ("username", "discovery-user"),
            ("password", "discovery-password"),
        ],
    ),
];

/// Keys that etcd's sample file had up to 3.3: the section, the old key, and today's.
const OLD_KEYS: [[&str; 3]; 3] = [
    ["client-transport-security", "ca-file", "trusted-ca-file"],
    ["peer-transport-security", "ca-file", "trusted-ca-file"],
    [
        "peer-transport-security",
        "peer-client-cert-auth",
        "client-cert-auth",
    ],
];

/// The key that has replaced an old one in its section.
pub fn successor(path: &[String]) -> Option<&'static str> {
    OLD_KEYS
        .into_iter()
        .find_map(|[section, old, new]| (path == [section, old]).then_some(new))
}

pub fn is_section(path: &[String]) -> bool {
    SECTIONS
        .iter()
        .any(|(section, _)| is_at_or_below(section, path))
}

/// If the key is in a security section, returns the valid keys of that section.
pub fn security_keys(path: &[String]) -> Option<Vec<&'static str>> {
    let (_, section) = path.split_last()?;
    let (names, keys) = SECTIONS.iter().find(|(names, _)| *names == section)?;
    let is_security = SECURITY_SECTIONS.contains(names.last()?);
    is_security.then(|| keys.iter().map(|(key, _)| *key).collect())
}

/// Whether `section` is equal to `path`, or is nested inside it.
fn is_at_or_below(section: &[&str], path: &[String]) -> bool {
    section.len() >= path.len() && section.iter().zip(path).all(|(name, key)| name == key)
}

/// The flag for a key.
pub fn flag(path: &[String]) -> Option<&'static Flag> {
    let (key, section) = path.split_last()?;
    if section.is_empty() {
        // A config file cannot name another one.
        return find(key)
            .filter(|flag| flag.name != super::FLAG && section_of(flag.name).is_none());
    }
    let (_, keys) = SECTIONS.iter().find(|(names, _)| *names == section)?;
    let (_, name) = keys.iter().find(|(section_key, _)| section_key == key)?;
    find(name).or_else(|| ONLY_IN_FILES.into_iter().find(|flag| flag.name == *name))
}

/// The flags that a key may stand for, although it is misspelt or in the wrong section.
pub fn meant(path: &[String]) -> Vec<&'static str> {
    let joined = path.join(".");
    let (section, key) = joined.rsplit_once('.').unwrap_or(("", &joined));
    let of_side = |side: &'static str| {
        let sections = SECTIONS.iter().filter(move |(names, _)| {
            names.iter().any(|name| name.starts_with(side)) && names.len() == 1
        });
        sections.flat_map(|(_, keys)| keys.iter().copied())
    };
    let flags = table::all().map(|flag| (flag.name, flag.name));
    if section.contains("peer") {
        let of_peers = flags.filter(|(name, _)| name.starts_with("peer-"));
        suggest::meant(key, of_side("peer").chain(of_peers))
    } else if section.is_empty() || section.contains("client") {
        suggest::meant(key, of_side("client").chain(flags))
    } else {
        // Such a section may be an anchor, for either side.
        suggest::meant(key, of_side("client").chain(of_side("peer")).chain(flags))
    }
}

/// The section and key of a flag, if it must be in a section. The flags of revocation lists need not.
fn section_of(name: &str) -> Option<(&'static [&'static str], &'static str)> {
    SECTIONS.iter().find_map(|(section, keys)| {
        let found = keys
            .iter()
            .find(|(key, flag)| *flag == name && *key != "crlfile");
        found.map(|(key, _)| (*section, *key))
    })
}

/// The key of a flag, with its sections.
pub fn path_of(flag: &str) -> String {
    match section_of(flag) {
        Some((section, key)) => format!("{}.{key}", section.join(".")),
        None => flag.to_owned(),
    }
}

/// If a top-level key names a flag that belongs in a section, returns a text with the correct key. Otherwise the text is empty.
pub fn section_hint(path: &[String]) -> String {
    let found = match path {
        [key] => section_of(key),
        _ => None,
    };
    found.map_or_else(String::new, |(section, key)| {
        format!(" (it is {}.{key} in a file)", section.join("."))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_in_a_section_has_a_flag() {
        for (section, keys) in SECTIONS {
            for (key, _) in *keys {
                let path: Vec<String> = section
                    .iter()
                    .chain([key])
                    .map(|name| (*name).to_owned())
                    .collect();
                assert!(flag(&path).is_some(), "{path:?}");
            }
        }
    }
}
