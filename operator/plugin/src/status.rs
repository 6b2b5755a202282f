//! `kubectl mainstay status`: shows a cluster as a table.

use anyhow::Result;
use kube::ResourceExt;
use mainstay_cli::Output;
use mainstay_cli::text::table;
use mainstay_operator_api::MainstayCluster;
use mainstay_operator_api::quantity::Bytes;
use serde_json::Value;

use super::Target;

pub async fn run(target: &Target, cluster: &str, output: &Output) -> Result<()> {
    let cluster = target.cluster(cluster).await?;
    output.print(&fields(&cluster)?, text(&cluster))
}

/// The `status` of the resource, with its name and namespace.
fn fields(cluster: &MainstayCluster) -> Result<Value> {
    let mut fields = serde_json::to_value(cluster.status.clone().unwrap_or_default())?;
    fields["name"] = cluster.name_any().into();
    fields["namespace"] = cluster.namespace().into();
    Ok(fields)
}

fn text(cluster: &MainstayCluster) -> String {
    let status = cluster.status.clone().unwrap_or_default();
    let phase = status
        .phase
        .map_or("not processed yet".to_owned(), |phase| phase.to_string());
    let remark = match status.is_standby() {
        true => ", as a standby that refuses its clients",
        false => "",
    };
    let mut lines = vec![
        format!(
            "Cluster:       {}/{}",
            cluster.namespace().unwrap_or_default(),
            cluster.name_any()
        ),
        format!("Status:        {phase}{remark}"),
        format!("Ready:         {}", status.ready.unwrap_or_default()),
        format!("Version:       {}", status.version.unwrap_or_default()),
        format!("Leader:        {}", status.leader.unwrap_or_default()),
        format!("Cluster ID:    {}", status.cluster_id.unwrap_or_default()),
        format!(
            "Certificates:  until {}",
            status.certificates_until.unwrap_or_default()
        ),
        String::new(),
    ];
    let mut rows = vec![
        [
            "MEMBER", "ID", "ROLE", "READY", "PHASE", "VERSION", "LAG", "DB SIZE", "UPDATED",
        ]
        .map(str::to_owned)
        .to_vec(),
    ];
    for member in status.members {
        rows.push(vec![
            member.name,
            member.id.unwrap_or_default(),
            member.role.unwrap_or_default(),
            yes_or_no(member.ready),
            member.phase.unwrap_or_default(),
            member.version.unwrap_or_default(),
            member.lag.map(|lag| lag.to_string()).unwrap_or_default(),
            member
                .db_size
                .and_then(|size| u64::try_from(size).ok())
                .map_or(String::new(), |size| Bytes(size).to_string()),
            yes_or_no(member.updated),
        ]);
    }
    lines.push(table(&rows, &[]));
    lines.push(String::new());
    for condition in status.conditions {
        let kind = format!("{}:", condition.type_);
        lines.push(format!(
            "{kind:<14} {} ({}) {}",
            condition.status, condition.reason, condition.message
        ));
    }
    lines
        .iter()
        .map(|line| format!("{}\n", line.trim_end()))
        .collect()
}

fn yes_or_no(value: bool) -> String {
    if value { "yes" } else { "no" }.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_without_status_is_shown_as_not_processed_yet() {
        let cluster =
            MainstayCluster::new("a", mainstay_operator_api::MainstayClusterSpec::default());
        assert!(text(&cluster).contains("Status:        not processed yet"));
        assert_eq!(fields(&cluster).unwrap()["name"], "a");
    }
}
