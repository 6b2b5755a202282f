//! Continues the newest timeline that the cluster proves, or begins a new one. Later timelines of other clusters do not
//! matter, so no archiver displaces another.

use anyhow::Result;

use super::source::{End, Source};
use super::{Archiver, KeyMissing, Tip};
use crate::place::SplitDamage;
use crate::segment::{Header, Origin};
use crate::state::State;
use crate::timeline::{Timeline, headers, segment_name};
use crate::{Key, v1};

pub(super) struct Start {
    pub tip: Tip,
    /// The end of format 1, if this is the first timeline after it.
    pub format_1: Option<v1::End>,
    pub later_timeline: Option<u64>,
    /// The archiver joins a timeline whose last writer may still run.
    pub joins: bool,
}

pub(super) struct Ended {
    pub origin: Origin,
    pub end: End,
}

impl From<Tip> for Start {
    fn from(tip: Tip) -> Start {
        Start {
            tip,
            format_1: None,
            later_timeline: None,
            joins: false,
        }
    }
}

fn end_of(ended: &[Ended], header: &Header) -> Option<End> {
    let own = ended
        .iter()
        .find(|ended| ended.origin.nonce == header.origin.nonce);
    own.map(|ended| ended.end)
}

impl<S: Source> Archiver<'_, S> {
    pub(super) async fn start(&self, ended: &[Ended]) -> Result<Start> {
        crate::unsaved::add_all(self.archive, &self.settings.scratch_dir).await?;
        let timelines = self.timelines().await?;
        let cause = ended.first().map(|first| first.end);
        let mut reason = cause.map(|end| end.to_string());
        for (index, timeline) in timelines
            .iter()
            .enumerate()
            .rev()
            .filter(|_| cause != Some(End::PlaceChanged))
        {
            let later = &timelines[index + 1..];
            if timeline.check_key().is_err() {
                reason.get_or_insert("the key has changed".to_owned());
                continue;
            }
            let obstacle = match self.tip_of(timeline).await.split_damage()? {
                Ok(tip)
                    if timeline.erased.is_empty()
                        && end_of(ended, &tip.header).is_none()
                        && self.may_continue(&tip, &headers(later)).await? =>
                {
                    return Ok(Start {
                        later_timeline: later.last().map(|last| last.number),
                        joins: true,
                        ..tip.into()
                    });
                }
                Ok(_) => End::NoProof.to_string(),
                Err(damage) => format!("the end of the last one is lost: {damage}"),
            };
            reason.get_or_insert(obstacle);
        }
        let start = self.begin(&timelines, ended, reason).await?;
        if cause == Some(End::Compacted) {
            self.count_gap((self.clock)());
        }
        Ok(start)
    }

    /// A policy that refuses all reads for a while must not look like damage, which would end a timeline.
    async fn timelines(&self) -> Result<Vec<Timeline>> {
        let timelines = self.archive.timelines().await?;
        let is_unread = |timeline: &&Timeline| {
            timeline
                .header
                .as_ref()
                .is_none_or(|header| header.number < timeline.last_segment())
        };
        let Some(unread) = timelines.iter().rfind(is_unread) else {
            return Ok(timelines);
        };
        if self
            .archive
            .is_refused(&segment_name(unread.number, unread.last_segment()))
            .await?
        {
            self.archive.probe().await?;
        }
        self.archive.timelines().await
    }

    /// Whether it is worth asking the cluster, although these timelines began later.
    async fn may_continue(&self, tip: &Tip, later: &[&Header]) -> Result<bool> {
        let origin = &tip.header.origin;
        let of_history = Vec::from_iter(
            later
                .iter()
                .copied()
                .filter(|later| later.origin.history == origin.history),
        );
        // A forgotten key must not lead back to a timeline from before the encryption.
        let has_replaced =
            |later: &&Header| origin.key_id.is_none() || later.origin.key_id == origin.key_id;
        if of_history.iter().any(has_replaced) {
            return Ok(false);
        }
        if tip.state.evidence.is_some() {
            // Without stamps, a new key begins another history.
            let has_added_key = |later: &&Header| {
                origin.key_id.is_none()
                    && later.origin.key_id.is_some()
                    && later.origin.cluster == origin.cluster
            };
            return Ok(of_history.is_empty() && !later.iter().any(has_added_key));
        }
        Ok(later.is_empty()
            || self
                .proves_all(&[&of_history[..], &[&tip.header]].concat())
                .await?)
    }

    pub(super) async fn proves_all(&self, ends: &[&Header]) -> Result<bool> {
        match Option::<Vec<_>>::from_iter(ends.iter().map(|header| header.proof)) {
            Some(stamps) => Ok(self.source.proves(&stamps).await? == vec![true; stamps.len()]),
            None => Ok(false),
        }
    }

    /// The history whose latest end the cluster has.
    async fn history(&self, headers: &[&Header], ended: &[Ended]) -> Result<Option<u64>> {
        for header in headers.iter().rev() {
            let is_passed = |other: &&Header| {
                other.origin.history == header.origin.history && other.ends_after(header)
            };
            let continues = match end_of(ended, header) {
                _ if headers.iter().any(is_passed) => false,
                None | Some(End::PlaceChanged) => self.proves_all(&[header]).await?,
                Some(end) => end == End::Upgraded,
            };
            if continues {
                return Ok(Some(header.origin.history));
            }
        }
        Ok(None)
    }

    async fn begin(
        &self,
        timelines: &[Timeline],
        ended: &[Ended],
        reason: Option<String>,
    ) -> Result<Start> {
        let headers = headers(timelines);
        let format_1 = match timelines.is_empty() {
            true => self.archive.format_1().end().await?,
            false => None,
        };
        let has_key = headers
            .last()
            .is_some_and(|last| last.origin.key_id.is_some())
            || format_1.as_ref().is_some_and(|end| end.has_key);
        if has_key && self.archive.key.is_none() {
            return Err(KeyMissing.into());
        }
        // A number is not used again, also not that of a deleted timeline.
        let mentioned = headers
            .iter()
            .filter_map(|header| header.outlived)
            .chain(ended.iter().map(|ended| ended.origin.timeline));
        let highest = timelines
            .iter()
            .map(|timeline| timeline.number)
            .chain(mentioned)
            .max();
        let timeline = highest.map_or(1, |highest| highest + 1);
        let first = if format_1.is_some() {
            "the first one after format 1"
        } else {
            "the first one"
        };
        let history = self.history(&headers, ended).await?.unwrap_or(timeline);
        let last_history = timelines
            .last()
            .and_then(|last| Some(last.header.as_ref()?.origin.history));
        let is_foreign = last_history != Some(history)
            && ended.iter().any(|ended| ended.end == End::PlaceChanged);
        let header = Header {
            origin: Origin {
                timeline,
                nonce: rand::random(),
                key_id: self.archive.key.as_ref().map(Key::id),
                history,
                reason: reason.unwrap_or(first.to_owned()),
                ..Origin::default()
            },
            highest_revision: headers
                .iter()
                .map(|header| header.highest_revision)
                .fold(0, i64::max),
            uptime: headers.iter().map(|header| header.uptime).fold(0, i64::max),
            forked_from: ended
                .iter()
                .find(|ended| ended.end == End::Forked)
                .map(|ended| ended.origin.timeline),
            found_up_to: match is_foreign {
                true => highest,
                false => headers.iter().filter_map(|header| header.found_up_to).max(),
            },
            ..Header::default()
        };
        let tip = Tip {
            header,
            checksum: None,
            state: State::default(),
        };
        Ok(Start {
            format_1,
            ..tip.into()
        })
    }

    async fn tip_of(&self, timeline: &Timeline) -> Result<Tip> {
        let sealed = timeline.sealed(timeline.last_segment()).await?;
        Ok(Tip {
            state: timeline.at_end_of(sealed.header.number).await?.state,
            checksum: Some(sealed.checksum),
            header: sealed.header,
        })
    }

    /// Reads the segments that another archiver has stored after `tip`. `None` if they do not continue it.
    pub(super) async fn catch_up(&self, mut tip: Tip) -> Result<Option<Tip>> {
        let (timeline, before) = (tip.header.origin.timeline, tip.header.number);
        loop {
            let sealed = match self
                .archive
                .sealed(timeline, tip.header.number + 1)
                .await
                .split_damage()?
            {
                Ok(sealed) if tip.checksum.is_some_and(|last| sealed.follows(&last)) => sealed,
                Err(damage) if damage.is_missing() && tip.header.number > before => {
                    return Ok(Some(tip));
                }
                Ok(_) | Err(_) => return Ok(None),
            };
            let Ok(segment) = self.archive.unseal(sealed).await.split_damage()? else {
                return Ok(None);
            };
            tip.state
                .apply_all(&segment.body.into_outline(), segment.sealed.header.number);
            (tip.header, tip.checksum) = (segment.sealed.header, Some(segment.sealed.checksum));
            self.raise_uptime(tip.header.uptime);
        }
    }
}
