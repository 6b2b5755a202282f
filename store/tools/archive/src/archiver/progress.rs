//! What an archiver has achieved, as JSON for the operator and as metrics.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use http::{HeaderValue, Response, StatusCode as HttpStatus, header::CONTENT_TYPE};
use jiff::Timestamp;
use prometheus_client::metrics::{counter::ConstCounter, gauge::ConstGauge};
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::pages;

/// The work of an archiver. An operator of another release can read the report, so these names stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Task {
    #[serde(rename = "start")]
    Start,
    #[serde(rename = "read from the cluster")]
    Read,
    #[serde(rename = "store a segment")]
    StoreSegment,
    #[serde(rename = "store a backup")]
    StoreBase,
    #[serde(rename = "tidy the archive")]
    Upkeep,
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Progress {
    /// The format that the archiver writes.
    pub format: u32,
    pub key_id: Option<String>,
    pub timeline: String,
    /// Why the timeline was started.
    pub reason: String,
    /// When the archiver last missed revisions, and how often it has.
    pub gap_at: Option<Timestamp>,
    pub gaps: u64,
    /// How often its files were gone, or were those of another archive.
    pub place_changes: u64,
    /// The pairs of timelines of different clusters that have grown side by side.
    pub overlaps: u64,
    /// The times that can be restored in this timeline. `from` is set as soon as its first stores have bases.
    pub from: Option<Timestamp>,
    pub until: Option<Timestamp>,
    pub revision: i64,
    /// Of the segments that wait in memory.
    pub unsaved_bytes: u64,
    /// The stores whose newest state cannot be restored.
    pub unrestorable_stores: u64,
    /// When the upkeep last read the newest state of all stores. The next four are from that time.
    pub verified_at: Option<Timestamp>,
    pub damaged_files: u64,
    pub ended_timelines: u64,
    pub bytes: u64,
    /// The timelines whose clusters were replaced without a restore.
    pub lost_timeline: Option<String>,
    /// The work that fails now, with its last error.
    pub errors: BTreeMap<Task, String>,
}

impl Progress {
    /// Whether writes may exist that only the archiver's memory has.
    pub fn has_unsaved_writes(&self) -> bool {
        self.unsaved_bytes > 0 || self.errors.contains_key(&Task::StoreSegment)
    }

    fn metrics(&self) -> Result<String, fmt::Error> {
        let mut registry = Registry::default();
        let seconds =
            |time: Option<Timestamp>| time.map_or(0, |time| time.as_second().unsigned_abs());
        for (name, help, value) in [
            (
                "mainstay_archive_last_cut_timestamp_seconds",
                "The time of the last cut that is stored",
                seconds(self.until),
            ),
            (
                "mainstay_archive_last_verified_timestamp_seconds",
                "When the archiver last read the newest state of all stores",
                seconds(self.verified_at),
            ),
            (
                "mainstay_archive_unsaved_bytes",
                "The segments that wait in memory",
                self.unsaved_bytes,
            ),
            (
                "mainstay_archive_unrestorable_stores",
                "The stores whose newest state cannot be restored",
                self.unrestorable_stores,
            ),
            (
                "mainstay_archive_damaged_files",
                "The damaged or missing files that the last check has met",
                self.damaged_files,
            ),
            (
                "mainstay_archive_ended_timelines",
                "The timelines that only a person deletes",
                self.ended_timelines,
            ),
            (
                "mainstay_archive_bytes",
                "The size of the timelines, without those of format 1",
                self.bytes,
            ),
            (
                "mainstay_archive_overlapping_timelines",
                "The pairs of timelines of different clusters that have grown side by side",
                self.overlaps,
            ),
            (
                "mainstay_archive_failing_tasks",
                "The tasks whose last attempt has failed, such as the deletion of expired files",
                self.errors.len() as u64,
            ),
        ] {
            registry.register(name, help, ConstGauge::new(value));
        }
        registry.register(
            "mainstay_archive_gaps",
            "How often a store had compacted revisions before they were read",
            ConstCounter::new(self.gaps),
        );
        registry.register(
            "mainstay_archive_place_changes",
            "How often the files of the archiver were gone, or were those of another archive",
            ConstCounter::new(self.place_changes),
        );
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).map(|()| text)
    }
}

pub(super) async fn serve(
    address: SocketAddr,
    progress: watch::Receiver<Progress>,
) -> std::io::Result<SocketAddr> {
    pages::serve(address, move |request| {
        let (kind, page) = match request.uri().path() {
            "/metrics" => (
                "application/openmetrics-text; version=1.0.0; charset=utf-8",
                progress.borrow().metrics().ok(),
            ),
            "/" => (
                "application/json",
                serde_json::to_string(&*progress.borrow()).ok(),
            ),
            _ => ("text/plain", None),
        };
        let status = page
            .as_ref()
            .map_or(HttpStatus::NOT_FOUND, |_| HttpStatus::OK);
        let mut response = Response::new(page.unwrap_or_default().into());
        response
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        *response.status_mut() = status;
        response
    })
    .await
}
