//! Active alarms, by type and member.

use std::collections::BTreeSet;

use bytes::Bytes;
use mainstay_ids::MemberId;
use mainstay_mvcc::{Batch, Store};
use mainstay_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmType, alarm_request::AlarmAction,
};

use super::changes;
use crate::{ApplyError, Error, Outcome, error::Failure, rows};

/// Maximum number of active alarms. Two per member would be enough, but clients can send any member
/// id.
const ALARMS_MAX: usize = 4096;

/// The active alarms, sorted by type and member.
#[derive(Debug, Default)]
pub(crate) struct Alarms {
    active: BTreeSet<(i32, MemberId)>,
    changed: bool,
}

pub(crate) fn apply(
    active: &mut Alarms,
    batch: &mut Batch<'_>,
    request: &AlarmRequest,
) -> Result<Outcome, Failure> {
    let (kind, member) = (request.alarm, MemberId(request.member_id));
    let alarms = match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Get) => active.of_type(kind),
        Ok(AlarmAction::Activate) if kind == AlarmType::None as i32 => Vec::new(),
        Ok(AlarmAction::Activate) => {
            active.raise(batch, kind, member)?;
            vec![AlarmMember {
                member_id: member.0,
                alarm: kind,
            }]
        }
        Ok(AlarmAction::Deactivate) => active.clear(batch, kind, member),
        Err(_) => return Err(ApplyError::UnknownAlarmAction.into()),
    };
    Ok(Outcome::Alarm {
        alarms,
        revision: batch.revision(),
    })
}

impl Alarms {
    pub(crate) fn load(store: &Store) -> Result<Alarms, Error> {
        let mut alarms = Alarms::default();
        for (key, _) in store.meta_scan(rows::ALARMS)? {
            alarms.active.insert(rows::alarm_of(&key)?);
        }
        Ok(alarms)
    }

    /// Whether an alarm of this type is active for any member.
    pub(crate) fn is_active(&self, kind: AlarmType) -> bool {
        let kind = kind as i32;
        self.active
            .range((kind, MemberId::NONE)..=(kind, MemberId(u64::MAX)))
            .next()
            .is_some()
    }

    /// Activates an alarm. Does nothing if it is already active.
    pub(crate) fn raise(
        &mut self,
        batch: &mut Batch<'_>,
        kind: i32,
        member: MemberId,
    ) -> Result<(), ApplyError> {
        if self.active.contains(&(kind, member)) {
            return Ok(());
        }
        if self.active.len() >= ALARMS_MAX {
            return Err(ApplyError::TooManyAlarms);
        }
        batch.put_meta(rows::alarm_key(kind, member), Some(Bytes::new()));
        self.active.insert((kind, member));
        changes::log_alarm(kind, member, true);
        self.changed = true;
        Ok(())
    }

    /// Deactivates the alarm with exactly this type and member; member 0 is not a wildcard. Returns
    /// the deactivated alarm.
    fn clear(&mut self, batch: &mut Batch<'_>, kind: i32, member: MemberId) -> Vec<AlarmMember> {
        if !self.active.remove(&(kind, member)) {
            return Vec::new();
        }
        batch.put_meta(rows::alarm_key(kind, member), None);
        changes::log_alarm(kind, member, false);
        self.changed = true;
        vec![AlarmMember {
            member_id: member.0,
            alarm: kind,
        }]
    }

    /// The alarms of a type, or all alarms for `NONE`. A `Get` request does not filter by member.
    fn of_type(&self, kind: i32) -> Vec<AlarmMember> {
        let mut alarms = self.list();
        alarms.retain(|alarm| kind == AlarmType::None as i32 || alarm.alarm == kind);
        alarms
    }

    pub(crate) fn list(&self) -> Vec<AlarmMember> {
        let to_proto = |&(alarm, member_id): &(i32, MemberId)| AlarmMember {
            member_id: member_id.0,
            alarm,
        };
        self.active.iter().map(to_proto).collect()
    }

    /// Whether something changed since the last call.
    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }
}
