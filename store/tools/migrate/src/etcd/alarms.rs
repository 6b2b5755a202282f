//! The alarms that fence etcd. Their member id is the number of the fence.
//!
//! On etcd 3.5, only the last change between none and some alarms of a kind has an effect, until a member restarts and
//! obeys all that are listed. So an alarm that is listed but has no effect can make the members differ.

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use mainstay_client::maintenance::{Alarm, AlarmKind};
use mainstay_proto::etcdserverpb::{AlarmResponse, AlarmType};

use super::{Etcd, VERSION_MIN, series};
use crate::report::say;
use crate::store::SOURCE;

const FOREIGN: &str = "etcd has an alarm CORRUPT that is not the fence of this standby; if no other standby has opened and etcd is not damaged, run `etcdctl alarm disarm`";

fn own_alarms(member_id: u64) -> [Alarm; 2] {
    [AlarmKind::NoSpace, AlarmKind::Corrupt].map(|kind| Alarm { member_id, kind })
}

fn has_foreign(listed: &[Alarm], number: u64) -> bool {
    listed
        .iter()
        .any(|alarm| alarm.kind == AlarmKind::Corrupt && (alarm.member_id != number || number == 0))
}

impl Etcd {
    pub async fn raise_fence(&self, number: u64, may_have_3_5: bool) -> Result<()> {
        let maintenance = self.client.maintenance();
        let [full, corrupt] = own_alarms(number);
        if may_have_3_5 {
            // The first NOSPACE lifts a fence, so it must come before this one.
            ensure!(!has_foreign(&self.alarms().await?, number), FOREIGN);
            maintenance.raise(full).await.context(SOURCE)?;
        }
        maintenance.raise(corrupt).await.context(SOURCE)?;
        ensure!(
            self.is_fenced().await?,
            "etcd takes writes despite the alarm CORRUPT; a tool may have disarmed an alarm"
        );
        ensure!(!has_foreign(&self.alarms().await?, number), FOREIGN);
        Ok(())
    }

    /// Whether this etcd lacks an alarm that [`Etcd::raise_fence`] has raised. Another cluster can have taken its address.
    pub fn has_lost_fence(&self, listed: &AlarmResponse, number: u64, may_have_3_5: bool) -> bool {
        let lacks = |kind: AlarmType| {
            let mut alarms = listed.alarms.iter();
            !alarms.any(|alarm| alarm.member_id == number && alarm.alarm() == kind)
        };
        let cluster = listed.header.as_ref().map(|header| header.cluster_id);
        cluster == Some(self.status.cluster_id)
            && (lacks(AlarmType::Corrupt) || (may_have_3_5 && lacks(AlarmType::Nospace)))
    }

    /// The number 0 is that of no fence.
    pub async fn lift_fence(&self, number: u64) -> Result<()> {
        let listed = self.alarms().await?;
        let [full, corrupt] = own_alarms(number);
        let is_foreign = has_foreign(&listed, number);
        match number {
            0 => {}
            _ if is_foreign => self.disarm(&[corrupt]).await?,
            _ => self.disarm(&[full, corrupt]).await?,
        }
        let left = self.alarms().await?;
        ensure!(
            !is_foreign && !has_foreign(&left, number) && !self.is_fenced().await?,
            FOREIGN
        );
        if listed.contains(&full) || series(&self.status.version) == Some(VERSION_MIN) {
            self.disarm(&left).await?;
            for alarm in &left {
                self.client
                    .maintenance()
                    .raise(*alarm)
                    .await
                    .context(SOURCE)?;
            }
        }
        if !left.is_empty() {
            say("note: etcd still has an alarm NOSPACE, which is not that of this fence");
        }
        Ok(())
    }

    /// All at once, so that a kill of this command hardly comes between them.
    async fn disarm(&self, alarms: &[Alarm]) -> Result<()> {
        let maintenance = self.client.maintenance();
        try_join_all(alarms.iter().map(|alarm| maintenance.disarm(*alarm)))
            .await
            .map(drop)
            .context(SOURCE)
    }
}
