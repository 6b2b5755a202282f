//! Fixed stories with a standby. Their names begin with `far`, so one filter selects them.

use super::super::acts::Act as AnyAct;
use super::super::membership::Role::{self, Learner, Replica};
use super::failover::{Failover, Loss, Revival};
use super::rehearsal::{Place, Rehearsal};
use super::{Act, ForcedStart};
use crate::links::Break::{self, BlackHole, Cut};

fn act(role: Role, start: ForcedStart) -> AnyAct {
    AnyAct::Far(Act { role, start })
}

fn rehearse(role: Role, place: Place, cut: Option<Break>, grows: bool) -> AnyAct {
    act(
        role,
        ForcedStart::Rehearsal(Rehearsal { place, cut, grows }),
    )
}

fn fail_over(role: Role, loss: Loss, change: impl FnOnce(&mut Failover)) -> AnyAct {
    let mut failover = Failover {
        loss,
        has_old_replica: false,
        is_replaced: false,
        revival: None,
    };
    change(&mut failover);
    act(role, ForcedStart::Failover(failover))
}

fn revive(machine: usize, cut: Option<Break>) -> impl FnOnce(&mut Failover) {
    move |failover| failover.revival = Some(Revival { machine, cut })
}

pub fn stories() -> Vec<(&'static str, Vec<AnyAct>)> {
    vec![
        (
            "far forced starts are refused without consent, and beside a quorum",
            vec![
                act(Learner, ForcedStart::Plain { cut: Some(Cut) }),
                act(Replica, ForcedStart::Plain { cut: None }),
                act(Replica, ForcedStart::BesideQuorum),
            ],
        ),
        (
            "far rehearsals in place",
            vec![
                rehearse(Learner, Place::Original, Some(Cut), false),
                rehearse(Replica, Place::Original, None, true),
            ],
        ),
        (
            "far rehearsals on copies",
            vec![
                rehearse(Replica, Place::CopyAtItsUrl, Some(BlackHole), true),
                rehearse(Replica, Place::CopyBeside, None, false),
            ],
        ),
        (
            "far failover, and the old majority boots",
            vec![fail_over(Learner, Loss::Off, |_| ())],
        ),
        (
            "far failover, and the link to the old majority returns",
            vec![fail_over(Replica, Loss::Separated(BlackHole), |it| {
                it.has_old_replica = true;
            })],
        ),
        (
            "far failover, and the forced member is replaced",
            vec![
                fail_over(Replica, Loss::Off, |it| it.is_replaced = true),
                fail_over(Learner, Loss::Separated(Cut), |it| it.is_replaced = true),
            ],
        ),
        (
            "far failover, and an old member is revived",
            vec![
                fail_over(Replica, Loss::Separated(Cut), revive(1, None)),
                fail_over(Replica, Loss::Off, revive(0, Some(Cut))),
            ],
        ),
    ]
}
