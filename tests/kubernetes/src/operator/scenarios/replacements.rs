//! The operator replaces two members that still have their volumes. Somebody has removed the first member from the
//! cluster. The second member has the alarm CORRUPT.

use anyhow::Result;
use mainstay_harness::process::wait_until;
use mainstay_proto::etcdserverpb::alarm_request::AlarmAction;
use mainstay_proto::etcdserverpb::{AlarmRequest, AlarmType};
use serde_json::json;

use super::members::replace_follower;
use crate::kubectl::Kubectl;
use crate::operator::cluster::{Cluster, LIMIT};
use crate::operator::content::with_connection;
use crate::operator::etcdctl::Etcdctl;
use crate::operator::times;

pub fn run(kubectl: &Kubectl) -> Result<()> {
    let cluster = Cluster::new(kubectl, "replacements");
    cluster.apply_and_wait(3, &json!({}))?;
    let etcdctl = Etcdctl::open(&cluster)?;
    let took = replace_follower(&cluster, |_, id| remove(&etcdctl, id))?;
    times::record("member removed with etcdctl, until 3/3 are ready", took);
    // This alarm blocks all writes and makes the pods of all members unready.
    let took = replace_follower(&cluster, |_, id| {
        raise_corrupt_alarm(&cluster, u64::from_str_radix(id, 16)?)
    })?;
    times::record("member corrupt, until 3/3 are ready", took);
    etcdctl.put("written", "after both replacements")?;
    cluster.delete()
}

/// Removes a member. Repeats the request, because the cluster refuses it until all members have been connected for
/// some seconds.
fn remove(etcdctl: &Etcdctl, id: &str) -> Result<()> {
    let try_remove = || match etcdctl.run(&["member", "remove", id]) {
        Ok(_) => Ok(true),
        Err(error) if format!("{error:#}").contains("unhealthy cluster") => Ok(false),
        Err(error) => Err(error),
    };
    wait_until("etcdctl can remove the member", LIMIT, try_remove).map(drop)
}

fn raise_corrupt_alarm(cluster: &Cluster, member_id: u64) -> Result<()> {
    let request = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id,
        alarm: AlarmType::Corrupt.into(),
    };
    with_connection(cluster, async |connection| {
        connection.maintenance().alarm(request).await?;
        Ok(())
    })
}
