//! The variables that stand for missing flags: first those of etcdctl, then those of the client library.
//!
//! Variables are ignored if they may belong to another cluster than the one that the command connects to. If the two
//! families name different clusters or identities, the command refuses to choose.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use mainstay_cli::Usage;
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

    /// Fails if both families set `name`, and `agree` rejects their values. The error shows no value: it may be a password.
    fn check_agree(&self, name: &str, agree: fn(&str, &str) -> bool) -> Result<()> {
        let values = Vec::from_iter(self.families().filter_map(|family| self.of(family, name)));
        ensure!(
            !matches!(values[..], [one, other] if !agree(one, other)),
            Usage(format!(
                "ETCDCTL_{name} and MAINSTAY_{name} contradict each other: unset one of the two, or pass --{}",
                name.to_lowercase()
            ))
        );
        Ok(())
    }

    /// Lists with a common member name one cluster.
    pub fn check_one_cluster(&self) -> Result<()> {
        self.check_agree("ENDPOINTS", |one, other| {
            !addresses(one).is_disjoint(&addresses(other))
        })
    }

    pub fn check_one_user(&self) -> Result<()> {
        self.check_agree("USER", |one, other| {
            one.split(':').next() == other.split(':').next()
        })
    }

    /// A certificate selects the user and the store.
    pub fn check_one_certificate(&self) -> Result<()> {
        self.check_agree("CERT", |one, other| {
            let contents = fs::read(one).ok().zip(fs::read(other).ok());
            one == other || contents.is_some_and(|(one, other)| one == other)
        })
    }

    /// Then the variables of etcdctl are about the cluster at its default address.
    fn is_library_complete(&self) -> bool {
        let has = |name| self.of(Family::Mainstay, name).is_some();
        self.of(Family::Etcdctl, "ENDPOINTS").is_none()
            && has("ENDPOINTS")
            && (has("USER") || has("CERT"))
    }

    fn applies(&self, family: Family) -> bool {
        let is_of_other_cluster = family == Family::Etcdctl && self.is_library_complete();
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
        let applies = self.of(Family::Mainstay, "USER").is_none_or(is_same);
        self.exact(PASSWORD).filter(|_| applies)
    }

    fn ignored(&self) -> Option<String> {
        let families = Family::ALL.into_iter().filter(|it| !self.applies(*it));
        let names = Vec::from_iter(
            families
                .flat_map(|family| CREDENTIALS.map(|name| (family, name)))
                .filter(|(family, name)| self.of(*family, name).is_some())
                .filter_map(|(family, name)| family.variable(name)),
        );
        let names = Some(names.join(", ")).filter(|names| !names.is_empty())?;
        Some(match self.has_endpoints_flag {
            true => format!(
                "--endpoints turns off {names}: give them as flags, or use ETCDCTL_ENDPOINTS"
            ),
            false => format!(
                "MAINSTAY_ENDPOINTS has its own credentials, which turns off {names}: set ETCDCTL_ENDPOINTS to use these"
            ),
        })
    }
}

/// The endpoints of a list, in one spelling.
fn addresses(list: &str) -> BTreeSet<String> {
    let address = |endpoint: &str| {
        let address = endpoint
            .split_once("://")
            .map_or(endpoint, |(_, address)| address);
        let address = address.trim_end_matches('/').to_lowercase();
        match address.strip_prefix("localhost:") {
            Some(port) => format!("127.0.0.1:{port}"),
            None => address,
        }
    };
    let endpoints = list.split(',').map(str::trim);
    endpoints.filter(|it| !it.is_empty()).map(address).collect()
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
    fn two_clusters_or_identities_are_refused() {
        let check = |line, has_endpoints_flag| {
            let variables = variables(line, has_endpoints_flag);
            variables.check_one_cluster()?;
            variables.check_one_user()?;
            variables.check_one_certificate()
        };
        for line in [
            "ETCDCTL_ENDPOINTS=a:1 MAINSTAY_ENDPOINTS=a:2",
            "ETCDCTL_ENDPOINTS=a:1,b:1 MAINSTAY_ENDPOINTS=c:1 MAINSTAY_USER=m",
            "ETCDCTL_USER=root:secret MAINSTAY_USER=m",
            "ETCDCTL_CERT=root.crt MAINSTAY_CERT=team-a.crt",
        ] {
            let error = check(line, false).unwrap_err().to_string();
            assert!(
                error.contains("contradict") && !error.contains("secret"),
                "{error}"
            );
            assert!(check(line, true).is_ok(), "{line}");
        }
        for line in [
            "ETCDCTL_ENDPOINTS=http://localhost:1/ MAINSTAY_ENDPOINTS=127.0.0.1:1",
            "ETCDCTL_ENDPOINTS=b:1 MAINSTAY_ENDPOINTS=a:1,b:1",
            "ETCDCTL_ENDPOINTS= MAINSTAY_ENDPOINTS=a:1",
            "ETCDCTL_USER=m:secret MAINSTAY_USER=m ETCDCTL_CERT=c MAINSTAY_CERT=c",
            "ETCDCTL_USER=e MAINSTAY_USER=m MAINSTAY_ENDPOINTS=a:1",
        ] {
            assert!(check(line, false).is_ok(), "{line}");
        }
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
