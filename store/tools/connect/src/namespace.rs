//! Stops a pod that a tool has copied into another namespace. It has the addresses and the credentials of the original.

use anyhow::{Context as _, Result, bail};

/// The namespace for which the chart or the operator has made the pod.
pub const VARIABLE: &str = "MAINSTAY_NAMESPACE";
const RESOLV_CONF: &str = "/etc/resolv.conf";

pub fn check() -> Result<()> {
    let Ok(original) = std::env::var(VARIABLE) else {
        return Ok(());
    };
    match own(&std::fs::read_to_string(RESOLV_CONF).context(RESOLV_CONF)?) {
        Some(own) if own != original => bail!(
            "this pod in {own:?} is a copy from the namespace {original:?}, and would change the cluster or the backups there. \
             Delete the copied objects, create a new cluster here, and restore a backup into it"
        ),
        _ => Ok(()),
    }
}

/// The kubelet writes `NAMESPACE.svc.DOMAIN` as the first search domain. Without its domains, the pod finds no member.
fn own(resolv_conf: &str) -> Option<&str> {
    let domains = resolv_conf
        .lines()
        .find_map(|line| line.strip_prefix("search"))?;
    Some(domains.split_whitespace().next()?.split_once(".svc.")?.0)
}

#[test]
fn the_first_search_domain_has_the_namespace() {
    assert_eq!(
        own("nameserver ::1\nsearch drill.svc.a.b svc.a.b shop.svc.a.b\n"),
        Some("drill")
    );
    assert_eq!(own("search svc.svc.cluster.local"), Some("svc"));
    assert_eq!(own("search example.org shop.svc.a.b"), None);
}
