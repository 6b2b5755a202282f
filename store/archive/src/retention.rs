//! Decides which files have expired.
//!
//! Every timeline keeps its last state, because it may be the last copy of a lost cluster. The one
//! exception is a timeline that the same cluster has continued after a gap.

use crate::Millis;
use crate::catalogue::Timeline;

/// The files that no target after `cutoff` needs, in an order that is safe to interrupt. `current` is
/// the id of the timeline that is being written.
pub fn expired(timelines: &[Timeline], current: &str, cutoff: Millis) -> Vec<String> {
    let mut names = Vec::new();
    for timeline in timelines {
        let continues = |other: &Timeline| {
            other.description.continues.as_ref() == Some(&timeline.id)
                && other.bases.iter().any(|base| base.time <= cutoff)
        };
        let is_replaced = timeline.bases.is_empty() || timelines.iter().any(continues);
        let has_files = timeline.last_time() > 0;
        if is_replaced && has_files && timeline.id != current && timeline.last_time() < cutoff {
            names.extend(timeline.bases.iter().map(|base| timeline.base_name(base)));
            names.extend(
                timeline
                    .deltas
                    .iter()
                    .map(|delta| timeline.delta_name(delta)),
            );
            names.push(timeline.description_name());
        } else if let Some(kept) = timeline.bases.iter().rfind(|base| base.time <= cutoff) {
            let bases = timeline.bases.iter().filter(|base| base.time < kept.time);
            names.extend(bases.map(|base| timeline.base_name(base)));
            // A later base may come from a member that was behind.
            let kept = timeline.bases.iter().filter(|base| base.time >= kept.time);
            let first = kept.map(|base| base.revision).min().unwrap_or(0);
            // The last segment has the time at which the timeline ends.
            let deltas = timeline.deltas.iter().rev().skip(1).rev();
            let deltas = deltas.filter(|delta| delta.last <= first && delta.time < cutoff);
            names.extend(deltas.map(|delta| timeline.delta_name(delta)));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::{Base, Delta};

    /// Revision n is written at the time n.
    fn timeline(id: &str, bases: &[i64], ends: &[i64]) -> Timeline {
        let base = |&time: &i64| Base {
            revision: time,
            time,
            ..Base::default()
        };
        let delta = |&last: &i64| Delta {
            first: last - 9,
            last,
            time: last,
            bytes: 0,
        };
        let (bases, deltas) = (
            bases.iter().map(base).collect(),
            ends.iter().map(delta).collect(),
        );
        Timeline {
            id: id.to_owned(),
            bases,
            deltas,
            ..Timeline::default()
        }
    }

    #[test]
    fn the_newest_base_before_the_period_stays_with_all_later_files() {
        let a = timeline("a", &[10, 30, 50], &[20, 30, 40, 50, 60]);
        let old = [
            a.base_name(&a.bases[0]),
            a.delta_name(&a.deltas[0]),
            a.delta_name(&a.deltas[1]),
        ];
        assert_eq!(expired(std::slice::from_ref(&a), "a", 45), old);
        assert!(expired(&[a], "a", 5).is_empty());
    }

    #[test]
    fn the_last_state_of_a_lost_cluster_never_expires() {
        let (lost, mut new) = (timeline("a", &[10], &[20]), timeline("b", &[100], &[110]));
        assert!(expired(&[lost.clone(), new.clone()], "b", 1000).is_empty());
        new.description.continues = Some("a".to_owned());
        assert!(expired(&[lost.clone(), new.clone()], "b", 50).is_empty());
        let names = expired(&[lost, new], "b", 1000);
        assert_eq!(names.len(), 3);
        assert!(names.iter().all(|name| name.starts_with("a/")));
    }
}
