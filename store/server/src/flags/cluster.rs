//! `--initial-cluster`: the members of a new cluster, including this one.

use anyhow::bail;
use mainstay_raft::Force;
use mainstay_raft::same_urls::{RESOLVE_TIMEOUT, UrlComparison, compare_text, same_urls};
use mainstay_transport::Resolver;
use tokio::time::Instant;

use super::error::FlagError;
use super::name;
use super::urls;
use super::values::Values;
use crate::settings::{DEFAULT_INITIAL_CLUSTER, DEFAULT_NAME, DEFAULT_PEER_URL, ListenUrl};

/// Members with their peer URLs, sorted by name.
pub type Members = Vec<(String, Vec<String>)>;

/// `--initial-advertise-peer-urls`. The cluster keeps the peer URLs, and the address of the default route can change. So unlike in
/// etcd, that address replaces the default only if `--initial-cluster` has it.
///
/// With the default, a member is at whichever URL of its member list leads to it (`membership/own_urls.rs` of `mainstay-raft`).
pub fn advertised_urls(values: &Values, listeners: &[ListenUrl]) -> Result<Vec<String>, FlagError> {
    let given = urls::list(values, name::INITIAL_ADVERTISE_PEER_URLS)?;
    let members = parse(values.text(name::INITIAL_CLUSTER)).unwrap_or_default();
    let own = members
        .iter()
        .find(|(name, _)| name == values.text(name::NAME));
    let is_listed = |urls: &Vec<String>| own.is_some_and(|(_, listed)| listed == urls);
    Ok(other_meaning(&given, listeners)
        .filter(is_listed)
        .unwrap_or(given))
}

/// What the advertised URLs may stand for in `--initial-cluster`.
fn other_meaning(advertised: &[String], listeners: &[ListenUrl]) -> Option<Vec<String>> {
    (advertised == [DEFAULT_PEER_URL]).then(|| urls::of_default_route(listeners))?
}

/// The members of the initial cluster. If the flag is not set, this member is the only one. A member with data already
/// knows its cluster, so it ignores errors in `--initial-cluster`, as in etcd.
pub fn members(
    values: &Values,
    has_data: bool,
    advertised: &[String],
    listeners: &[ListenUrl],
) -> Result<Members, FlagError> {
    let name = values.text(name::NAME);
    let given = values.text(name::INITIAL_CLUSTER);
    // With discovery, the flag is not set, and the other members are found later. If the flag has its default value
    // but this member does not have the default name, the flag also counts as not set, as in etcd.
    let is_given = values.is_set(name::INITIAL_CLUSTER)
        && (given != DEFAULT_INITIAL_CLUSTER || name == DEFAULT_NAME);
    let listed = match is_given {
        true => parse_with_member(name, given).and_then(|members| {
            // The check is skipped for a joining member: it was already added to the cluster with its URLs.
            let may_fit = |urls: Vec<String>| check_advertised_urls(name, &members, &urls).is_ok();
            if values.text(name::INITIAL_CLUSTER_STATE) != "existing"
                && !other_meaning(advertised, listeners).is_some_and(may_fit)
            {
                check_advertised_urls(name, &members, advertised)?;
            }
            Ok(members)
        }),
        false => Ok(vec![(name.to_owned(), advertised.to_vec())]),
    };
    match listed {
        Err(_) if has_data => Ok(vec![(name.to_owned(), advertised.to_vec())]),
        listed => listed,
    }
}

/// `--force-as`, or else `--force-new-cluster`.
pub fn force(values: &Values) -> Result<Option<Force>, FlagError> {
    match values.text(name::FORCE_AS) {
        "" => Ok(values
            .boolean(name::FORCE_NEW_CLUSTER)
            .then_some(Force::Plain)),
        _ if !values.text(name::MEMBERSHIP_INTENT_FILE).is_empty() => Err(FlagError::new(
            "--force-as cannot be used with --membership-intent-file, which decides how the member starts",
        )),
        "rehearsal" => Ok(Some(Force::Rehearsal)),
        "failover" => Ok(Some(Force::Failover)),
        other => Err(FlagError::new(format!(
            "invalid value {other:?} for flag -force-as: expected rehearsal or failover"
        ))),
    }
}

/// Parses a value of `--initial-cluster`. Fails if it has no member with this name.
pub fn parse_with_member(name: &str, given: &str) -> Result<Members, FlagError> {
    let members = parse(given).map_err(|reason| {
        FlagError::new(format!(
            "invalid value {given:?} for flag -initial-cluster: {reason}"
        ))
    })?;
    if !members.iter().any(|(member, _)| member == name) {
        return Err(FlagError::new(format!(
            "couldn't find local name {name:?} in the initial cluster configuration of \
             --initial-cluster"
        )));
    }
    Ok(members)
}

/// Fails if the URLs of this member in `--initial-cluster` differ from its advertised URLs. Returns true if they are
/// the same, and false if host names must be resolved to decide that ([`mainstay_raft::same_urls`]).
pub fn check_advertised_urls(
    name: &str,
    members: &Members,
    advertised: &[String],
) -> Result<bool, FlagError> {
    let listed = members.iter().find(|(member, _)| member == name);
    let listed = listed.map_or(&[][..], |(_, urls)| urls);
    match compare_text(listed, advertised) {
        UrlComparison::Same => Ok(true),
        UrlComparison::NeedsLookup => Ok(false),
        UrlComparison::Different => Err(FlagError::new(url_mismatch(name, listed, advertised))),
    }
}

/// Fails if the initial cluster lists other URLs for this member than the member advertises. Compares the addresses
/// that host names resolve to.
pub async fn check_resolved_urls(
    name: &str,
    members: &Members,
    advertised: &[String],
    listeners: &[ListenUrl],
    resolver: &Resolver,
) -> anyhow::Result<()> {
    let listed = members.iter().find(|(member, _)| member == name);
    let listed = listed.map_or(&[][..], |(_, urls)| urls);
    let deadline = Instant::now() + RESOLVE_TIMEOUT;
    if let Some(urls) = other_meaning(advertised, listeners)
        && same_urls(listed, &urls, resolver, deadline).await == Ok(true)
    {
        return Ok(());
    }
    match same_urls(listed, advertised, resolver, deadline).await {
        Ok(true) => Ok(()),
        Ok(false) => bail!(url_mismatch(name, listed, advertised)),
        Err(reason) => bail!("{} ({reason})", url_mismatch(name, listed, advertised)),
    }
}

/// The error message if the URLs of this member in `--initial-cluster` differ from its advertised URLs.
fn url_mismatch(name: &str, listed: &[String], advertised: &[String]) -> String {
    format!(
        "--initial-cluster has {name}={} but --initial-advertise-peer-urls={}",
        listed.join(","),
        advertised.join(",")
    )
}

/// Parses a list in the format of `--initial-cluster`.
pub fn parse(given: &str) -> Result<Members, String> {
    let mut members = Members::new();
    for entry in given
        .split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
    {
        let (name, url) = entry.split_once('=').unwrap_or((entry, ""));
        if url.is_empty() {
            return Err(format!("empty URL given for {name:?}"));
        }
        urls::check(url)?;
        let url = url.trim_end_matches('/').to_owned();
        if members.iter().any(|(_, urls)| urls.contains(&url)) {
            return Err(format!("URL {url} is given twice"));
        }
        match members.iter_mut().find(|(member, _)| member == name) {
            Some((_, urls)) => urls.push(url),
            None => members.push((name.to_owned(), vec![url])),
        }
    }
    for (_, urls) in &mut members {
        urls.sort();
    }
    members.sort();
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::super::table::find;
    use super::*;

    fn read(flags: &[(&str, &str)]) -> Result<Members, String> {
        let mut values = Values::default();
        for (name, value) in flags {
            values.set(find(name).unwrap(), value).unwrap();
        }
        members(&values, false, &advertised_urls(&values, &[]).unwrap(), &[])
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_member_with_data_ignores_an_invalid_initial_cluster() {
        for given in [
            "",
            "a",
            "b=http://h:1",
            "default=http://10.0.0.1:1",
            "default=x",
        ] {
            let mut values = Values::default();
            values.set(find("initial-cluster").unwrap(), given).unwrap();
            let default = [DEFAULT_PEER_URL.to_owned()];
            assert!(members(&values, false, &default, &[]).is_err(), "{given}");
            let alone = members(&values, true, &default, &[]).unwrap();
            assert_eq!(alone[0].1, ["http://localhost:2380"], "{given}");
        }
    }

    #[test]
    fn host_names_are_resolved_later_and_a_joining_member_is_not_checked() {
        let list = ("initial-cluster", "a=http://host.example:1");
        let advertise = |url| ("initial-advertise-peer-urls", url);
        assert!(read(&[list, ("name", "a"), advertise("http://10.0.0.1:1")]).is_ok());
        let list = ("initial-cluster", "a=http://10.0.0.2:1");
        assert!(read(&[list, ("name", "a"), advertise("http://10.0.0.1:1")]).is_err());
        let joins = ("initial-cluster-state", "existing");
        assert!(read(&[list, ("name", "a"), joins]).is_ok());
        // etcd's default counts as not set.
        let default = ("initial-cluster", "default=http://localhost:2380");
        assert!(read(&[default, ("name", "a")]).is_ok());
    }

    #[test]
    fn without_the_flag_the_cluster_has_only_this_member() {
        let alone = read(&[
            ("name", "a"),
            ("initial-advertise-peer-urls", "http://1.2.3.4:5"),
        ]);
        assert_eq!(
            alone,
            Ok(vec![("a".to_owned(), vec!["http://1.2.3.4:5".to_owned()])])
        );
    }

    #[test]
    fn the_initial_cluster_must_have_the_advertised_urls_of_this_member() {
        let list = (
            "initial-cluster",
            "b=http://h:2,a=http://localhost:2380,a=http://h:1",
        );
        let both = "http://h:1,http://localhost:2380";
        let members = read(&[list, ("name", "a"), ("initial-advertise-peer-urls", both)]).unwrap();
        assert_eq!(members[0].1, ["http://h:1", "http://localhost:2380"]);
        assert_eq!(members[1].0, "b");
        let error = read(&[list, ("name", "a")]).unwrap_err();
        assert!(error.starts_with("--initial-cluster has a="), "{error}");
        let missing = read(&[list, ("name", "c")]).unwrap_err();
        assert!(
            missing.starts_with("couldn't find local name \"c\""),
            "{missing}"
        );
    }

    #[test]
    fn entries_must_be_complete_and_distinct() {
        assert!(
            parse("a")
                .unwrap_err()
                .contains("empty URL given for \"a\"")
        );
        assert!(parse("a=http://h").unwrap_err().contains("host:port"));
        assert!(
            parse("a=http://h:1,b=http://h:1")
                .unwrap_err()
                .contains("twice")
        );
    }
}
