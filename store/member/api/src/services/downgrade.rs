//! The Downgrade RPC: lowers the cluster version by one minor version.
//!
//! A downgrade job lowers the cluster version and the version in backups, so that an etcd with the
//! lower version accepts the backups. Members need no other preparation. etcd ends a job when all
//! members run the lower version. Mainstay's members keep their version, so a job is active until it
//! is cancelled.

use std::sync::Arc;

use mainstay_proto::entry::{self, command::Body};
use mainstay_proto::etcdserverpb::{
    DowngradeInfo, DowngradeRequest, DowngradeResponse, downgrade_request::DowngradeAction,
};
use prost::Message;
use semver::Version;
use tonic::Status;

use crate::context::Context;
use crate::error::Error;
use crate::metadata::RequestMetadata;

/// Validates, starts or cancels a downgrade job. The response has the current cluster version
/// as `major.minor`.
pub async fn downgrade(
    context: Arc<Context>,
    metadata: RequestMetadata,
    request: DowngradeRequest,
) -> Result<DowngradeResponse, Status> {
    let encoded_bytes = request.encoded_len();
    match DowngradeAction::try_from(request.action) {
        Ok(DowngradeAction::Validate) => {
            validated_target(&context, &request).await?;
        }
        Ok(DowngradeAction::Enable) => {
            let target_version = validated_target(&context, &request).await?.to_string();
            propose(&context, &metadata, target_version, encoded_bytes).await?;
        }
        Ok(DowngradeAction::Cancel) => {
            context.admin_barrier().await?;
            match context.applied_state.downgrade_target() {
                Some(_) => propose(&context, &metadata, String::new(), encoded_bytes).await?,
                // As in etcd, this is not an error.
                None => tracing::warn!("there is no downgrade job to cancel"),
            }
        }
        Err(_) => return Err(Error::UnknownMethod.into()),
    }
    let current = cluster_version(&context)?;
    Ok(DowngradeResponse {
        header: Some(context.header()),
        version: format!("{}.{}", current.major, current.minor),
    })
}

/// The active downgrade job.
pub fn info(context: &Context) -> DowngradeInfo {
    let target = context.applied_state.downgrade_target();
    DowngradeInfo {
        enabled: target.is_some(),
        target_version: target.unwrap_or_default(),
    }
}

/// Returns the version in the request, if the cluster can be downgraded to it now.
async fn validated_target(
    context: &Context,
    request: &DowngradeRequest,
) -> Result<Version, Status> {
    let target = parse(&request.version)?;
    context.admin_barrier().await?;
    check_target(&cluster_version(context)?, &target)?;
    match context.applied_state.downgrade_target() {
        Some(_) => Err(Error::DowngradeInProcess.into()),
        None => Ok(target),
    }
}

/// `3.6` and `3.6.4` both mean 3.6.0.
fn parse(text: &str) -> Result<Version, Error> {
    Version::parse(text)
        .or_else(|_| Version::parse(&format!("{text}.0")))
        .map(|version| Version::new(version.major, version.minor, 0))
        .map_err(|_| Error::WrongDowngradeFormat)
}

/// Only a downgrade by one minor version is allowed.
fn check_target(current: &Version, target: &Version) -> Result<(), Error> {
    let previous_minor = current.minor.checked_sub(1);
    match previous_minor.map(|minor| Version::new(current.major, minor, 0)) {
        Some(previous) if previous == *target => Ok(()),
        _ => Err(Error::InvalidDowngradeTarget),
    }
}

fn cluster_version(context: &Context) -> Result<Version, Error> {
    let version = context.applied_state.cluster_version();
    let parsed = version.and_then(|version| Version::parse(&version).ok());
    parsed.ok_or(Error::ClusterVersionUnavailable)
}

async fn propose(
    context: &Context,
    metadata: &RequestMetadata,
    target_version: String,
    encoded_bytes: usize,
) -> Result<(), Status> {
    let job = entry::Downgrade { target_version };
    context
        .propose(metadata, Body::Downgrade(job), encoded_bytes)
        .await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_as_in_etcd() {
        let expected = Version::new(3, 6, 0);
        for good in ["3.6", "3.6.0", "3.6.9", "3.6.1-rc.2"] {
            assert_eq!(parse(good), Ok(expected.clone()), "{good}");
        }
        for wrong in ["", "v3.6", "3", "3.x", "3.6.0.0", "3*.9"] {
            assert_eq!(parse(wrong), Err(Error::WrongDowngradeFormat), "{wrong}");
        }
    }

    #[test]
    fn only_a_downgrade_by_one_minor_version_is_allowed() {
        let current = Version::new(3, 7, 0);
        assert_eq!(check_target(&current, &Version::new(3, 6, 0)), Ok(()));
        for (major, minor) in [(3, 7), (3, 5), (3, 8), (2, 6), (4, 6)] {
            let result = check_target(&current, &Version::new(major, minor, 0));
            assert_eq!(result, Err(Error::InvalidDowngradeTarget));
        }
        let first = Version::new(3, 0, 0);
        assert!(check_target(&first, &first).is_err());
    }
}
