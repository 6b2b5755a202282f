//! The connection that another member has opened for this one (`handler/spares.rs`).
//!
//! Only one process can answer at a URL, but any copy of a member can open a spare. An entry that a copy has confirmed is lost
//! with that copy. So a spare must come from a process that has the member's URL and its entries, and that is the only one
//! with its id.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use mainstay_ids::MemberId;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::connection::Connection;
use super::handshake::uses_tls;

const EARLIER_PROCESSES_MAX: usize = 16;
/// A process whose spare is refused tries again and again.
const LOG_INTERVAL: Duration = Duration::from_secs(300);

/// Clones share the connection.
#[derive(Clone, Default)]
pub struct Spare(Arc<Mutex<State>>);

pub struct Offer {
    pub connection: Connection,
    pub process: u64,
    /// The member has had entries that this process lacks.
    pub lacks_entries: bool,
    /// The URLs of the member, if the process has these. Otherwise those of the process.
    pub urls: Vec<String>,
    /// Whether the other side has passed the checks of a listener with TLS.
    pub is_verified: bool,
    /// The other process has run after this time.
    pub accepted_at: Instant,
}

#[derive(Default)]
struct State {
    unused: Option<Offer>,
    current: Option<Process>,
    earlier: VecDeque<u64>,
    /// Cancelled when a further process appears.
    no_trusted_process: CancellationToken,
    logged_at: Option<Instant>,
}

struct Process {
    id: u64,
    known_since: Instant,
    /// Ends all connections that began as its spares.
    close: CancellationToken,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Refusal {
    #[error(
        "the process has the peer URLs {0:?}; stop it if it is the old copy of a moved member, run `etcdctl member \
         update` if the member has moved there, and otherwise correct its --initial-advertise-peer-urls"
    )]
    OtherUrls(Vec<String>),
    #[error(
        "the process lacks entries that the member has had; stop it if it is an old copy, and otherwise replace the member"
    )]
    OlderData,
    #[error("two processes run as this member; stop the copy, and then restart the member")]
    TwoProcesses,
}

impl Spare {
    /// Keeps the connection, or logs why not. `urls` are those of the member.
    pub fn offer(&self, offer: Offer, member: MemberId, urls: &[String], from: &str) {
        let mut state = self.0.lock();
        if let Err(reason) = state.offer(offer, urls)
            && state.logged_at.is_none_or(|at| at.elapsed() > LOG_INTERVAL)
        {
            state.logged_at = Some(Instant::now());
            let member = member.to_string();
            tracing::warn!(member, from, ?urls, %reason, "refused a spare connection");
        }
    }

    /// Records the process that answers at the URL, and has run after `dialled_at`. The token is cancelled when another one
    /// appears; the caller must then ask again.
    pub fn record_process(&self, id: u64, dialled_at: Instant) -> CancellationToken {
        let mut state = self.0.lock();
        match state.record_process(id, dialled_at) {
            Ok(Some(process)) => process.close.clone(),
            Ok(None) => {
                let token = CancellationToken::new();
                token.cancel();
                token
            }
            // The other process offers spares, and `offer` logs that.
            Err(_) => state.no_trusted_process.clone(),
        }
    }

    pub fn is_present(&self) -> bool {
        self.0.lock().unused.is_some()
    }

    /// For an https URL, the spare must have come with TLS.
    pub(super) fn take(&self, urls: &[String]) -> Option<Connection> {
        let mut state = self.0.lock();
        state.unused.take_if(|offer| offer.urls != urls);
        let needs_tls = urls.iter().any(|url| uses_tls(url));
        let is_trusted = |offer: &mut Offer| offer.is_verified || !needs_tls;
        let mut connection = state.unused.take_if(is_trusted)?.connection;
        connection.close_with(state.current.as_ref()?.close.clone());
        Some(connection)
    }
}

impl State {
    fn offer(&mut self, offer: Offer, urls: &[String]) -> Result<(), Refusal> {
        if offer.urls != urls {
            return Err(Refusal::OtherUrls(offer.urls));
        }
        if offer.lacks_entries {
            return Err(Refusal::OlderData);
        }
        if self
            .record_process(offer.process, offer.accepted_at)?
            .is_some()
        {
            self.unused = Some(offer);
        }
        Ok(())
    }

    /// `None` if the network has delayed this news, so that the process may have ended.
    fn record_process(&mut self, id: u64, ran_after: Instant) -> Result<Option<&Process>, Refusal> {
        match &self.current {
            Some(current) if current.id == id => {}
            Some(current) if ran_after <= current.known_since => return Ok(None),
            _ => self.replace_process(id)?,
        }
        Ok(self.current.as_ref())
    }

    /// A process that appears again after another one has run at the same time as that one. Then neither is trusted.
    fn replace_process(&mut self, id: u64) -> Result<(), Refusal> {
        self.unused = None;
        if let Some(previous) = self.current.take() {
            previous.close.cancel();
            self.earlier.push_front(previous.id);
            self.earlier.truncate(EARLIER_PROCESSES_MAX);
        }
        if self.earlier.contains(&id) {
            return Err(Refusal::TwoProcesses);
        }
        std::mem::take(&mut self.no_trusted_process).cancel();
        self.current = Some(Process {
            id,
            known_since: Instant::now(),
            close: CancellationToken::new(),
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, repeat, sink};

    use super::*;

    const OLD_COPY: u64 = 1;

    fn urls(port: u16) -> Vec<String> {
        vec![format!("http://member:{port}")]
    }

    fn offer_at(spare: &Spare, process: u64, port: u16, at: Instant) -> Result<(), Refusal> {
        let offer = Offer {
            connection: Connection::new(Box::new(repeat(process as u8)), Box::new(sink())),
            process,
            lacks_entries: process == OLD_COPY,
            urls: urls(port),
            is_verified: false,
            accepted_at: at,
        };
        spare.0.lock().offer(offer, &urls(1))
    }

    fn offer(spare: &Spare, process: u64, port: u16) -> Result<(), Refusal> {
        offer_at(
            spare,
            process,
            port,
            Instant::now() + Duration::from_secs(1),
        )
    }

    #[test]
    fn a_copy_with_older_data_gets_no_entries_and_does_not_disturb_the_member() {
        let spare = Spare::default();
        assert_eq!(offer(&spare, OLD_COPY, 1), Err(Refusal::OlderData));
        offer(&spare, 8, 1).unwrap();
        assert_eq!(offer(&spare, OLD_COPY, 1), Err(Refusal::OlderData));
        assert!(spare.is_present());
    }

    #[test]
    fn a_copy_at_an_earlier_url_gets_no_entries() {
        let spare = Spare::default();
        assert_eq!(offer(&spare, 7, 2), Err(Refusal::OtherUrls(urls(2))));
        assert!(!spare.is_present());
        offer(&spare, 8, 1).unwrap();
        assert!(spare.take(&urls(3)).is_none(), "the member has moved since");
    }

    #[tokio::test]
    async fn a_new_process_ends_the_connections_of_the_previous_one() {
        let (spare, before) = (Spare::default(), Instant::now());
        offer(&spare, 7, 1).unwrap();
        let mut old = spare.take(&urls(1)).unwrap().reader.into_inner();
        assert_eq!(old.read_u8().await.unwrap(), 7);
        offer(&spare, 8, 1).unwrap();
        assert!(old.read_u8().await.is_err());
        offer_at(&spare, 7, 1, before).expect("a late offer is no second process");
        let mut new = spare.take(&urls(1)).unwrap().reader;
        assert_eq!(new.read_u8().await.unwrap(), 8);
    }

    #[test]
    fn a_copy_gets_no_entries_while_another_process_answers_at_the_url() {
        let (spare, later) = (Spare::default(), Instant::now() + Duration::from_secs(1));
        let at_url = spare.record_process(7, later);
        offer(&spare, 8, 1).unwrap();
        assert!(at_url.is_cancelled());
        let at_url = spare.record_process(7, later);
        assert!(!at_url.is_cancelled());
        assert!(!spare.is_present());
        assert_eq!(offer(&spare, 8, 1), Err(Refusal::TwoProcesses));
        offer(&spare, 9, 1).unwrap();
        assert!(at_url.is_cancelled(), "the copy may have restarted");
    }

    #[test]
    fn two_processes_of_one_member_get_no_entries_until_a_restart() {
        let spare = Spare::default();
        offer(&spare, 7, 1).unwrap();
        offer(&spare, 8, 1).unwrap();
        for process in [7, 8, 7, 7] {
            assert_eq!(offer(&spare, process, 1), Err(Refusal::TwoProcesses));
            assert!(!spare.is_present());
        }
        offer(&spare, 9, 1).unwrap();
        assert!(spare.is_present());
    }
}
