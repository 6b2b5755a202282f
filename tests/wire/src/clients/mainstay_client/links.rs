//! The links from one client to the members, which a test can break.

use anyhow::Result;
use mainstay_harness::ports::free_port;
use mainstay_network::relay::{Action, Flow, Link, Relay};
use tokio::sync::watch;

use super::Fixture;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Whole,
    Closed,
    /// All bytes wait, and arrive after the repair.
    Stalled,
    /// Only the responses wait.
    Deaf,
}

pub struct Links {
    pub endpoints: Vec<String>,
    relays: Vec<(watch::Sender<State>, Relay)>,
}

impl Links {
    pub fn start(fixture: &Fixture<'_>) -> Result<Links> {
        let mut links = Links {
            endpoints: Vec::new(),
            relays: Vec::new(),
        };
        for member in &fixture.cluster.members {
            let port = free_port()?;
            let (state, seen) = watch::channel(State::Whole);
            links.relays.push((
                state,
                Relay::start(port, member.client_port, move || Connection(seen.clone()))?,
            ));
            links.endpoints.push(format!("127.0.0.1:{port}"));
        }
        Ok(links)
    }

    pub fn set(&self, states: [State; 3]) {
        for ((sender, _), state) in self.relays.iter().zip(states) {
            sender.send_replace(state);
        }
    }
}

struct Connection(watch::Receiver<State>);

impl Link for Connection {
    async fn pass(&self, flow: Flow, _: &[u8]) -> Action {
        let passes = |state: &State| {
            matches!(
                (state, flow),
                (State::Whole, _) | (State::Deaf, Flow::FromDialler)
            )
        };
        self.0
            .clone()
            .wait_for(passes)
            .await
            .map_or(Action::Close, |_| Action::Forward)
    }

    async fn broken(&self) {
        // An error means that the links were dropped.
        let _ = self
            .0
            .clone()
            .wait_for(|state| *state == State::Closed)
            .await;
    }
}
