//! Steps that call the members.

use k8s_openapi::api::core::v1::Secret;
use mainstay_ids::MemberId;
use mainstay_operator_api::cluster::AuthSpec;
use mainstay_operator_member::maintenance;
use mainstay_operator_member::{EtcdError, Member};
use mainstay_operator_plan::observed::{Alarm, AlarmKind};

use super::Executor;
use crate::error::Error;

impl Executor<'_> {
    pub(super) async fn add_learner(&self, peer_url: &str) -> Result<(), Error> {
        let added = self.any_member()?.add_learner(peer_url).await;
        map_unhealthy_error(added.map(drop))
    }

    /// If the learner has not caught up yet, the next reconcile tries again.
    pub(super) async fn promote(&self, id: MemberId) -> Result<(), Error> {
        match self.any_member()?.promote(id).await {
            Err(error) if error.is(EtcdError::LearnerNotReady) => {
                tracing::debug!(member = id.to_string(), "the learner has not caught up yet");
                Err(Error::Changed("the learner's progress".to_owned()))
            }
            other => Ok(other?),
        }
    }

    pub(super) async fn remove_member(&self, id: MemberId) -> Result<(), Error> {
        map_unhealthy_error(self.any_member()?.remove(id).await)
    }

    pub(super) async fn move_leader(&self, from: MemberId, to: MemberId) -> Result<(), Error> {
        match self.member_by_id(from)?.move_leader(to).await {
            // The leader has changed since the step was planned.
            Err(error) if error.is(EtcdError::NotLeader) => {
                Err(Error::Changed("the leader".to_owned()))
            }
            other => Ok(other?),
        }
    }

    pub(super) async fn compact(&self, revision: i64) -> Result<(), Error> {
        Ok(self.any_member()?.compact(revision).await?)
    }

    pub(super) async fn disarm(&self, alarm: Alarm) -> Result<(), Error> {
        let kind = match alarm.kind {
            AlarmKind::NoSpace => maintenance::AlarmKind::NoSpace,
            AlarmKind::Corrupt => maintenance::AlarmKind::Corrupt,
        };
        let member_id = alarm.member;
        Ok(self
            .any_member()?
            .disarm(maintenance::Alarm {
                member_id: member_id.0,
                kind,
            })
            .await?)
    }

    pub(super) async fn enable_auth(&self) -> Result<(), Error> {
        let password = self.root_password().await?;
        let member = self.any_member()?;
        if member.auth_enabled().await? {
            return Ok(());
        }
        Ok(member.enable_auth(&password).await?)
    }

    pub(super) async fn disable_auth(&self) -> Result<(), Error> {
        Ok(self.any_member()?.disable_auth().await?)
    }

    pub(super) async fn set_root_password(&self) -> Result<(), Error> {
        let password = self.root_password().await?;
        Ok(self.any_member()?.set_root_password(&password).await?)
    }

    /// Reads the current password from the Secret.
    async fn root_password(&self) -> Result<String, Error> {
        let auth = self.info.spec.auth.as_ref();
        let Some(AuthSpec {
            root_secret: reference,
            ..
        }) = auth
        else {
            return Err(Error::Changed("spec.auth".to_owned()));
        };
        let name = &reference.name;
        let secret = self.api::<Secret>().get_opt(name).await;
        let secret = secret.map_err(Error::api(format!("Secret {name}")))?;
        let secret = secret.ok_or_else(|| Error::SecretMissing(name.clone()))?;
        let password = reference.read(&secret);
        let password = password.ok_or_else(|| Error::SecretIncomplete {
            secret: name.clone(),
            key: reference.key.clone(),
        })?;
        Ok(password.to_owned())
    }

    fn member_by_id(&self, id: MemberId) -> Result<&Member, Error> {
        self.members.get(&id).ok_or(Error::NotConnected(id))
    }

    /// Any member, preferably the leader, because it does not have to forward the request.
    fn any_member(&self) -> Result<&Member, Error> {
        let leader = self.leader.and_then(|id| self.members.get(&id));
        leader
            .or_else(|| self.members.values().next())
            .ok_or(Error::NoMemberConnected)
    }
}

/// A member rejects membership changes until all members have been connected for some seconds. Returns [`Error::Changed`]
/// for this rejection, so that the next reconcile tries again.
fn map_unhealthy_error(outcome: Result<(), mainstay_operator_member::Error>) -> Result<(), Error> {
    match outcome {
        Err(error) if error.is(EtcdError::Unhealthy) => Err(Error::Changed(
            "the state of the members' connections".to_owned(),
        )),
        other => Ok(other?),
    }
}
