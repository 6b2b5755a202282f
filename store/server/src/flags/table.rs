//! Every flag of etcd 3.7, and our own, by topic: default, kind of value, description, and whether
//! it has an effect in Mainstay.

mod cluster;
mod definition;
mod ignored;
mod member;
mod monitoring;
mod security;

pub use definition::{Flag, Kind, Status, flag};

/// The flags under their headings, in the order of the help.
pub const TOPICS: &[(&str, &[Flag])] = &[
    ("Member", member::MEMBER),
    ("Clients", member::CLIENTS),
    ("Cluster", cluster::CLUSTER),
    ("Discovery of the first members", cluster::DISCOVERY),
    ("Storage", member::STORAGE),
    ("TLS for clients", security::CLIENT_TLS),
    ("TLS between members", security::PEER_TLS),
    ("TLS for clients and members", security::TLS),
    ("Logins", security::LOGINS),
    ("Logs", monitoring::LOGS),
    ("Metrics and traces", monitoring::METRICS),
    ("Unsafe", member::UNSAFE),
    ("Flags of etcd without effect", ignored::IGNORED),
];

pub fn all() -> impl Iterator<Item = &'static Flag> {
    TOPICS.iter().flat_map(|(_, flags)| *flags)
}

pub fn find(name: &str) -> Option<&'static Flag> {
    all().find(|flag| flag.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::go;

    #[test]
    fn names_are_distinct_and_defaults_are_valid() {
        for flag in all() {
            let same_name = all().filter(|other| other.name == flag.name);
            assert_eq!(same_name.count(), 1, "{}", flag.name);
            assert_eq!(go::check(flag.kind, flag.default), Ok(()), "{}", flag.name);
        }
    }

    #[test]
    fn each_flag_has_a_description_and_names_its_value() {
        for flag in all() {
            assert!(flag.help.ends_with('.'), "{}", flag.name);
            let needs_no_value = matches!(flag.kind, Kind::Bool | Kind::Any);
            assert_eq!(flag.value_name.is_empty(), needs_no_value, "{}", flag.name);
        }
    }

    #[test]
    fn flags_without_effect_stand_apart() {
        for (heading, flags) in TOPICS {
            for flag in *flags {
                let is_apart = heading.ends_with("without effect");
                assert_eq!(flag.status != Status::Used, is_apart, "{}", flag.name);
            }
        }
    }
}
