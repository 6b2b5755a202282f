//! The variables that stand for missing flags: first those of etcdctl, then those of the client library.
//!
//! Variables are ignored if they may belong to another cluster than the one that the command connects to.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use zeroize::Zeroizing;

pub const PASSWORD: &str = "MAINSTAY_PASSWORD";
pub const SOURCE_PASSWORD: &str = "MAINSTAY_FROM_PASSWORD";
const CREDENTIALS: [&str; 4] = ["CACERT", "CERT", "KEY", "USER"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Family {
    Etcdctl,
    Mainstay,
}

impl Family {
    const ALL: [Family; 2] = [Family::Etcdctl, Family::Mainstay];

    /// `None` if the family has no such variable.
    fn variable(self, name: &str) -> Option<String> {
        match self {
            Family::Etcdctl => Some(format!("ETCDCTL_{name}")),
            Family::Mainstay => (CREDENTIALS.contains(&name) || name == "ENDPOINTS")
                .then(|| format!("MAINSTAY_{name}")),
        }
    }
}

pub struct Variables {
    values: BTreeMap<String, Zeroizing<String>>,
    has_endpoints_flag: bool,
}

/// A hint that names the credentials in variables that a command does not use.
pub fn ignored_variables(has_endpoints_flag: bool) -> Option<String> {
    Variables::of_process(has_endpoints_flag).ignored()
}

impl Variables {
    pub fn of_process(has_endpoints_flag: bool) -> Variables {
        let pairs = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        Variables::new(pairs, has_endpoints_flag)
    }

    pub fn new(pairs: impl Iterator<Item = (String, String)>, has_endpoints_flag: bool) -> Self {
        Variables {
            values: pairs.map(|(name, value)| (name, value.into())).collect(),
            has_endpoints_flag,
        }
    }

    /// By its full name, and even if it is empty.
    pub fn exact(&self, variable: &str) -> Option<&str> {
        self.values.get(variable).map(|value| value.as_str())
    }

    /// Even if the family is ignored. An empty variable counts as not set.
    fn of(&self, family: Family, name: &str) -> Option<&str> {
        let value = self.exact(&family.variable(name)?);
        value.filter(|value| !value.is_empty())
    }

    fn name_two_clusters(&self) -> bool {
        let members = |family| {
            let endpoints = self.of(family, "ENDPOINTS")?.split(',').map(str::trim);
            Some(BTreeSet::from_iter(endpoints.filter(|it| !it.is_empty())))
        };
        let both = members(Family::Etcdctl).zip(members(Family::Mainstay));
        !self.has_endpoints_flag && both.is_some_and(|(one, other)| one != other)
    }

    /// Then the variables of etcdctl are about the cluster at its default address.
    fn is_library_complete(&self) -> bool {
        let has = |name| self.of(Family::Mainstay, name).is_some();
        self.of(Family::Etcdctl, "ENDPOINTS").is_none()
            && has("ENDPOINTS")
            && (has("USER") || has("CERT"))
    }

    fn applies(&self, family: Family) -> bool {
        let is_of_other_cluster = match family {
            Family::Etcdctl => self.is_library_complete(),
            Family::Mainstay => self.name_two_clusters(),
        };
        !self.has_endpoints_flag && !is_of_other_cluster
    }

    fn families(&self) -> impl Iterator<Item = Family> {
        Family::ALL.into_iter().filter(|it| self.applies(*it))
    }

    /// `name` has no prefix, such as `USER`.
    pub fn find(&self, name: &str) -> Option<(Family, &str)> {
        (self.families()).find_map(|family| Some((family, self.of(family, name)?)))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.find(name).map(|(_, value)| value)
    }

    /// A certificate and its key, from one family.
    pub fn certificate(&self) -> Option<(PathBuf, PathBuf)> {
        let path = |family, name| self.of(family, name).map(PathBuf::from);
        (self.families()).find_map(|family| path(family, "CERT").zip(path(family, "KEY")))
    }

    /// `MAINSTAY_PASSWORD` is also the way to hide the password of `--user`, so it applies beside `--endpoints`.
    pub fn own_password(&self, user: &str) -> Option<&str> {
        let is_same = |owner: &str| owner == user || owner.split(':').next() == Some(user);
        let applies =
            !self.name_two_clusters() && self.of(Family::Mainstay, "USER").is_none_or(is_same);
        self.exact(PASSWORD).filter(|_| applies)
    }

    fn ignored(&self) -> Option<String> {
        let families = Family::ALL.into_iter().filter(|it| !self.applies(*it));
        let mut names = Vec::from_iter(
            families
                .flat_map(|family| CREDENTIALS.map(|name| (family, name)))
                .filter(|(family, name)| self.of(*family, name).is_some())
                .filter_map(|(family, name)| family.variable(name)),
        );
        if self.name_two_clusters() && self.exact(PASSWORD).is_some() {
            names.push(PASSWORD.to_owned());
        }
        let names = Some(names.join(", ")).filter(|names| !names.is_empty())?;
        Some(match self.has_endpoints_flag {
            true => format!(
                "--endpoints turns off {names}: give them as flags, or use ETCDCTL_ENDPOINTS"
            ),
            false if self.is_library_complete() => format!(
                "MAINSTAY_ENDPOINTS has its own credentials, which turns off {names}: set ETCDCTL_ENDPOINTS to use these"
            ),
            false => format!(
                "ETCDCTL_ENDPOINTS differs from MAINSTAY_ENDPOINTS, which turns off {names}: unset one of the two"
            ),
        })
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub fn variables(line: &str, has_endpoints_flag: bool) -> Variables {
        let pairs = line.split(' ').filter_map(|pair| pair.split_once('='));
        let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Variables::new(pairs, has_endpoints_flag)
    }

    #[test]
    fn the_variables_of_etcdctl_come_first() {
        let both = variables(
            "ETCDCTL_USER=e MAINSTAY_USER=m ETCDCTL_CACERT= MAINSTAY_CACERT=ca ETCDCTL_CERT=e MAINSTAY_CERT=c MAINSTAY_KEY=k",
            false,
        );
        assert_eq!(
            (both.get("USER"), both.get("CACERT")),
            (Some("e"), Some("ca"))
        );
        assert_eq!(both.certificate(), Some(("c".into(), "k".into())));
        assert_eq!(both.ignored(), None);
        let halves = variables("ETCDCTL_CERT=c MAINSTAY_KEY=k", false);
        assert_eq!(halves.certificate(), None);
    }

    #[test]
    fn the_credentials_of_another_cluster_are_ignored_and_named() {
        let own = "MAINSTAY_ENDPOINTS=a,b MAINSTAY_USER=m MAINSTAY_PASSWORD=p";
        let same = variables(&format!("{own} ETCDCTL_ENDPOINTS=b,a"), false);
        assert_eq!(
            (same.get("USER"), same.own_password("m")),
            (Some("m"), Some("p"))
        );
        assert_eq!(same.own_password("root"), None);
        let other = variables(&format!("{own} ETCDCTL_ENDPOINTS=c"), false);
        assert_eq!((other.get("USER"), other.own_password("m")), (None, None));
        assert!(
            other
                .ignored()
                .unwrap()
                .contains("MAINSTAY_USER, MAINSTAY_PASSWORD")
        );
        let beside = variables(&format!("{own} ETCDCTL_USER=e"), false);
        assert_eq!(beside.get("USER"), Some("m"));
        assert!(beside.ignored().unwrap().contains("off ETCDCTL_USER:"));
        let flag = variables(&format!("{own} ETCDCTL_USER=e"), true);
        assert_eq!(
            (flag.get("USER"), flag.own_password("m")),
            (None, Some("p"))
        );
        assert!(
            flag.ignored()
                .unwrap()
                .contains("off ETCDCTL_USER, MAINSTAY_USER:")
        );
    }
}
