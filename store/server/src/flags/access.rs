//! `--cors`, `--host-whitelist` and `--enable-grpc-gateway`. The first two are lists of names, or `*` for all.

use mainstay_api::{AllowList, HttpAccess};

use super::error::FlagError;
use super::urls;
use super::values::Values;

const ALL: &str = "*";

pub fn read(values: &Values) -> Result<HttpAccess, FlagError> {
    Ok(HttpAccess {
        origins: origins(values.text("cors"))?,
        hosts: hosts(values.text("host-whitelist")),
        gateway_disabled: !values.boolean("enable-grpc-gateway"),
    })
}

/// Either `*`, or a list of origins in the form that browsers send: `scheme://host:port`.
fn origins(given: &str) -> Result<AllowList, FlagError> {
    if given == ALL {
        return Ok(AllowList::All);
    }
    let mut origins = std::collections::BTreeSet::new();
    for origin in given.split(',').map(str::trim) {
        let origin = origin.trim_end_matches('/');
        urls::host_and_port(origin).map_err(|reason| {
            FlagError::new(format!("invalid value {given:?} for flag -cors: {reason}"))
        })?;
        origins.insert(origin.to_owned());
    }
    Ok(AllowList::Only(origins))
}

/// A list with `*` allows all hosts, as in etcd.
fn hosts(given: &str) -> AllowList {
    let hosts: std::collections::BTreeSet<String> = given
        .split(',')
        .map(|host| host.trim().to_owned())
        .collect();
    if hosts.contains(ALL) {
        AllowList::All
    } else {
        AllowList::Only(hosts)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::settings;
    use super::*;

    fn only(names: &[&str]) -> AllowList {
        AllowList::Only(names.iter().map(|name| (*name).to_owned()).collect())
    }

    #[test]
    fn all_origins_and_hosts_are_allowed_by_default() {
        let access = settings(&[], &[]).unwrap().access;
        assert_eq!(
            (access.origins, access.hosts),
            (AllowList::All, AllowList::All)
        );
        assert!(!access.gateway_disabled);
        let off = settings(&["--enable-grpc-gateway=false"], &[]).unwrap();
        assert!(off.access.gateway_disabled);
    }

    #[test]
    fn lists_are_parsed() {
        let flags = [
            "--cors=http://a:1,https://b:2/",
            "--host-whitelist=a,b.example",
        ];
        let access = settings(&flags, &[]).unwrap().access;
        assert_eq!(access.origins, only(&["http://a:1", "https://b:2"]));
        assert_eq!(access.hosts, only(&["a", "b.example"]));
        let all = settings(&["--host-whitelist=a,*"], &[]).unwrap().access;
        assert_eq!(all.hosts, AllowList::All);
    }

    #[test]
    fn an_origin_needs_scheme_host_and_port() {
        for wrong in [
            "a:1",
            "http://a",
            "ftp://a:1",
            "http://a:1/x",
            "*,http://a:1",
            "",
        ] {
            let error = settings(&[&format!("--cors={wrong}")], &[]).unwrap_err();
            assert!(error.contains("-cors"), "{wrong}: {error}");
        }
    }
}
