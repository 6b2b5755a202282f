//! Continues the newest timeline, or begins a new one.

use anyhow::Result;

use super::source::{End, Source};
use super::{Archiver, KeyMissing, Rival, Tip};
use crate::place::SplitDamage;
use crate::segment::{Header, Origin};
use crate::state::State;
use crate::timeline::Timeline;
use crate::{Key, v1};

pub(super) struct Start {
    pub tip: Tip,
    /// The end of format 1, if this is the first timeline after it.
    pub format_1: Option<v1::End>,
}

/// The nonce of a timeline, and why it has ended.
pub(super) type Ended = (u64, End);

impl<S: Source> Archiver<'_, S> {
    pub(super) async fn start(&self, ended: Option<&Ended>) -> Result<Start> {
        let timelines = self.archive.timelines().await?;
        let last_header = timelines
            .iter()
            .rev()
            .find_map(|timeline| timeline.header.clone());
        self.raise_uptime(last_header.as_ref().map_or(0, |header| header.uptime));
        let format_1 = match timelines.is_empty() {
            true => v1::end(self.archive).await?,
            false => None,
        };
        let has_key = last_header
            .as_ref()
            .is_some_and(|header| header.origin.key_id.is_some());
        if self.archive.key.is_none()
            && (has_key || format_1.as_ref().is_some_and(|end| end.has_key))
        {
            return Err(KeyMissing.into());
        }
        let end = ended.filter(|(nonce, _)| {
            last_header
                .as_ref()
                .is_some_and(|it| it.origin.nonce == *nonce)
        });
        let reason = match (timelines.last(), end) {
            (None, _) if format_1.is_some() => "the first one of format 2".to_owned(),
            (None, _) => "the first one".to_owned(),
            (Some(newest), Some((_, end))) if newest.header.is_some() => end.to_string(),
            (Some(newest), _) if newest.check_key().is_err() => "the key has changed".to_owned(),
            (Some(newest), _) => match self.tip_of(newest).await.split_damage()? {
                Ok(tip) => {
                    return Ok(Start {
                        tip,
                        format_1: None,
                    });
                }
                Err(damage) => format!("the end of the last one is lost: {damage}"),
            },
        };
        // Also an archiver whose cluster was gone must yield: it has stored nothing, so it has not met the newer timeline.
        let own = self
            .stored
            .borrow()
            .as_ref()
            .map(|tip| tip.header.origin.timeline);
        let is_superseded = own
            .zip(timelines.last())
            .is_some_and(|(own, newest)| newest.number > own);
        if is_superseded || self.shared.lock().is_guest {
            return Err(Rival.into());
        }
        let timeline = timelines.last().map_or(1, |newest| newest.number + 1);
        let continues = match (end, last_header.as_ref().and_then(|header| header.proof)) {
            (Some((_, end)), _) => *end == End::Upgraded,
            (None, Some(proof)) => self.source.proves(&[proof]).await? == [true],
            (None, None) => false,
        };
        let last = last_header.unwrap_or_default();
        let origin = Origin {
            timeline,
            nonce: rand::random(),
            cluster: 0,
            first_revision: 0,
            key_id: self.archive.key.as_ref().map(Key::id),
            history: if continues {
                last.origin.history
            } else {
                timeline
            },
            reason,
        };
        let header = Header {
            origin,
            highest_revision: last.highest_revision,
            ..Header::default()
        };
        let tip = Tip {
            header,
            checksum: None,
            state: State::default(),
        };
        Ok(Start { tip, format_1 })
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
