//! Backups in the buckets of three clouds, and in S3 services with the quirks that their users report.
//!
//! All services listen on loopback. The commands get no variables but those of their case.

mod azurite;
mod clouds;
mod google;
mod keys;
mod listings;
mod mock;
mod quirks;
mod requests;
mod s3;
mod scheduled;
mod settings;

use crate::support::case::{Case, case};
use crate::support::options::{Flags, Options};
use clouds::Cloud;
use listings::Ending;

pub fn cases(_: &Flags) -> Vec<Case> {
    let mut cases = vec![
        case("a listing without the newest timeline", listings::timelines),
        case("a truncated listing of bases", listings::bases),
        case(
            "a truncated listing of scheduled backups",
            scheduled::truncated_listing,
        ),
        case(
            "a continuation token that repeats",
            listings::repeated_token,
        ),
        case(
            "a refused segment that is not listed",
            listings::refused_and_unlisted,
        ),
        case("a condition that is not implemented", quirks::no_conditions),
        case("a key encrypts scheduled backups", scheduled::encryption),
        case("a retention policy", scheduled::retention_policy),
        case("a range that is ignored", quirks::ignored_range),
        case("a cut download without ranges", quirks::cut_download),
        case("403 for a missing key", quirks::forbidden_if_missing),
        case("403 for all reads", quirks::forbidden_reads),
        case("checksums that are refused", quirks::refused_checksums),
        case("checksums that are turned off", quirks::no_checksums),
        case("writes that wait share a segment", requests::held),
        case("the requests of a busy archiver", requests::busy),
        case("the requests of an idle archiver", requests::idle),
        case(
            "a base that is lost just before a stop",
            requests::lost_base,
        ),
        case("virtual hosts", settings::virtual_hosts),
        case(
            "AWS profiles that are not supported",
            settings::aws_profiles,
        ),
        case("an external account of Google", settings::external_account),
        case("no system CAs", clouds::without_system_cas),
    ];
    for (name, cloud) in [
        ("S3", Cloud::S3),
        ("Azure with an account key", Cloud::AzureWithKey),
        ("Azure with a SAS token", Cloud::AzureWithToken),
        ("Google", Cloud::Google),
    ] {
        let steps = async move |options: &Options| clouds::backups(options, cloud).await;
        cases.push(case(format!("backups in {name}"), steps));
    }
    for (status, hides_missing) in [(403, true), (404, false)] {
        let steps =
            async move |options: &Options| listings::hidden_end(options, hides_missing).await;
        cases.push(case(
            format!("a hidden end where a missing key gives {status}"),
            steps,
        ));
    }
    for (name, ending) in [
        ("is truncated", Ending::Truncated),
        ("ends silently", Ending::Silent),
        ("lags", Ending::Lagging),
    ] {
        let steps = async move |options: &Options| listings::segments(options, ending).await;
        cases.push(case(format!("a listing of segments that {name}"), steps));
    }
    cases
}
