//! `--cors`, `--host-whitelist` and `--enable-grpc-gateway`. The first two are lists of names, or `*` for all.

use std::collections::BTreeSet;

use mainstay_api::{AllowList, HttpAccess, web_origin};
use mainstay_transport::HostUrl;

use super::error::FlagError;
use super::name;
use super::values::{Values, items};

const ALL: &str = "*";

pub fn read(values: &Values) -> Result<HttpAccess, FlagError> {
    Ok(HttpAccess {
        origins: origins(values)?,
        hosts: hosts(values.text(name::HOST_WHITELIST)),
        own_names: own_names(values),
        gateway_disabled: !values.boolean(name::ENABLE_GRPC_GATEWAY),
    })
}

/// Either `*`, or a list of origins such as `https://app.example` or `http://localhost:3000`.
fn origins(values: &Values) -> Result<AllowList, FlagError> {
    let given = values.text(name::CORS);
    if given == ALL {
        return Ok(AllowList::All);
    }
    let origin = |text| {
        let url = HostUrl::parse(text).map_err(|reason| {
            FlagError::new(format!(
                "invalid value {given:?} for flag -cors: {reason}: {text}"
            ))
        })?;
        Ok(web_origin(&url))
    };
    let origins: Result<_, FlagError> = items(given).map(origin).collect();
    origins.map(AllowList::Only)
}

/// Listen URLs have no names, and neither have unix sockets.
fn own_names(values: &Values) -> BTreeSet<String> {
    let urls = [
        name::ADVERTISE_CLIENT_URLS,
        name::INITIAL_ADVERTISE_PEER_URLS,
    ]
    .into_iter()
    .flat_map(|flag| items(values.text(flag)));
    let advertised = urls.filter_map(|url| Some(HostUrl::parse(url).ok()?.host));
    let listed = items(values.text(name::HOST_WHITELIST)).filter(|host| *host != ALL);
    advertised.chain(listed.map(str::to_lowercase)).collect()
}

/// A list with `*` allows all hosts, as in etcd.
fn hosts(given: &str) -> AllowList {
    let hosts: BTreeSet<String> = given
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
    fn no_origin_and_all_hosts_are_allowed_by_default() {
        let access = settings(&[], &[]).unwrap().access;
        assert_eq!((access.origins, access.hosts), (only(&[]), AllowList::All));
        assert!(!access.gateway_disabled);
        let off = settings(&["--enable-grpc-gateway=false"], &[]).unwrap();
        assert!(off.access.gateway_disabled);
    }

    #[test]
    fn lists_are_parsed() {
        let flags = [
            "--cors=http://a:1,https://B/",
            "--host-whitelist=a,b.example",
        ];
        let access = settings(&flags, &[]).unwrap().access;
        assert_eq!(access.origins, only(&["http://a:1", "https://b:443"]));
        assert_eq!(access.hosts, only(&["a", "b.example"]));
        let all = settings(&["--host-whitelist=a,*"], &[]).unwrap().access;
        assert_eq!(all.hosts, AllowList::All);
        assert_eq!(Vec::from_iter(all.own_names), ["a", "localhost"]);
        let every_page = settings(&["--cors=*"], &[]).unwrap().access;
        assert_eq!(every_page.origins, AllowList::All);
    }

    #[test]
    fn an_origin_needs_a_scheme_and_a_host() {
        for wrong in ["a:1", "ftp://a:1", "http://a:1/x", "*,http://a:1"] {
            let error = settings(&[&format!("--cors={wrong}")], &[]).unwrap_err();
            assert!(error.contains("-cors"), "{wrong}: {error}");
        }
    }
}
