//! What etcdctl shows of a cluster, as lines that are equal for equal clusters.

use anyhow::{Context, Result};
use mainstay_harness::member::Member;
use serde_json::Value;

use super::etcd::Etcd;

pub async fn members(etcd: &Etcd<'_>, at: &Member) -> Result<Vec<String>> {
    Ok(sorted_lines(&etcd.ctl_at(at, "member list").await?))
}

/// The revision, keys, leases, users and roles.
pub async fn data(etcd: &Etcd<'_>, at: &Member) -> Result<Vec<String>> {
    let json = async |line: &str| -> Result<Value> {
        serde_json::from_str(&etcd.ctl_at(at, &format!("{line} -w json")).await?)
            .context(line.to_owned())
    };
    let keys = json("get a --from-key").await?;
    let mut lines = vec![
        keys["header"]["revision"].to_string(),
        keys["kvs"].to_string(),
    ];
    for id in sorted_lines(&etcd.ctl_at(at, "lease list").await?) {
        if !id.starts_with("found") {
            let lease = json(&format!("lease timetolive {id} --keys")).await?;
            lines.push(format!(
                "lease {id} {} {}",
                lease["granted-ttl"], lease["keys"]
            ));
        }
    }
    for kind in ["user", "role"] {
        for name in sorted_lines(&etcd.ctl_at(at, &format!("{kind} list")).await?) {
            // The versions describe the role root differently.
            if (kind, name.as_str()) != ("role", "root") {
                lines.push(etcd.ctl_at(at, &format!("{kind} get {name}")).await?);
            }
        }
    }
    let wrong_login = etcd.ctl_at(at, "get a --user=root:other").await;
    lines.push(format!(
        "refuses a wrong password: {}",
        wrong_login.is_err()
    ));
    Ok(lines)
}

fn sorted_lines(text: &str) -> Vec<String> {
    let mut lines = Vec::from_iter(text.lines().map(str::to_owned));
    lines.sort();
    lines
}
