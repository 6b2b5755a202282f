//! TCP relays between one command and the target, which keep the command in a step.
//!
//! A step lasts milliseconds, so a signal could come too late. But the command prints a line before each step, and needs a
//! response of the target to end it. So a relay reads the command's output before it passes bytes on.

use std::{
    fs, io,
    net::Ipv4Addr,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::watch,
    task::JoinSet,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Requests,
    /// If these wait, the target executes a request, and the command does not learn that.
    Responses,
}

/// Once the command has printed the text, no bytes pass in the direction.
pub struct Hold {
    text: String,
    direction: Direction,
    has_bytes: AtomicBool,
}

impl Hold {
    pub fn new(text: &str, direction: Direction) -> Hold {
        Hold {
            text: text.to_owned(),
            direction,
            has_bytes: AtomicBool::new(false),
        }
    }
}

/// Dropping it closes the connections, and the bytes that wait are lost.
pub struct Gate {
    /// One for each member of the target.
    pub ports: Vec<u16>,
    shared: Arc<Shared>,
    _relays: JoinSet<()>,
}

struct Shared {
    output: PathBuf,
    hold: watch::Sender<Option<Hold>>,
}

impl Gate {
    pub async fn start(members: &[u16], output: PathBuf, hold: Option<Hold>) -> io::Result<Gate> {
        let shared = Arc::new(Shared {
            output,
            hold: watch::Sender::new(hold),
        });
        let (mut ports, mut relays) = (Vec::new(), JoinSet::new());
        for &member in members {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            ports.push(listener.local_addr()?.port());
            let shared = Arc::clone(&shared);
            relays.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((stream, _)) = listener.accept().await {
                    connections.spawn(Arc::clone(&shared).relay(stream, member));
                }
            });
        }
        Ok(Gate {
            ports,
            shared,
            _relays: relays,
        })
    }

    pub fn hold(&self, hold: Hold) {
        self.shared.hold.send_replace(Some(hold));
    }

    pub fn release(&self) {
        self.shared.hold.send_replace(None);
    }

    /// Whether bytes wait.
    pub fn has_bytes(&self) -> bool {
        let hold = self.shared.hold.borrow();
        hold.as_ref()
            .is_some_and(|hold| hold.has_bytes.load(Ordering::Relaxed))
    }
}

impl Shared {
    async fn relay(self: Arc<Self>, mut command: TcpStream, port: u16) -> io::Result<()> {
        let mut member = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        command.set_nodelay(true)?;
        member.set_nodelay(true)?;
        let ((requests, to_command), (responses, to_member)) = (command.split(), member.split());
        tokio::select! {
            ended = self.pass(requests, to_member, Direction::Requests) => ended,
            ended = self.pass(responses, to_command, Direction::Responses) => ended,
        }
    }

    /// When the sender closes the connection, its bytes that wait are lost.
    async fn pass(
        &self,
        mut from: ReadHalf<'_>,
        mut to: WriteHalf<'_>,
        direction: Direction,
    ) -> io::Result<()> {
        let (mut changes, mut bytes) = (self.hold.subscribe(), Vec::with_capacity(16 << 10));
        loop {
            tokio::select! {
                biased;
                read = from.read_buf(&mut bytes) => if read? == 0 {
                    return Ok(());
                },
                _ = changes.changed() => {}
            }
            if !bytes.is_empty() && !self.stops(direction)? {
                to.write_all(&bytes).await?;
                bytes.clear();
            }
        }
    }

    fn stops(&self, direction: Direction) -> io::Result<bool> {
        let hold = self.hold.borrow();
        let Some(hold) = hold.as_ref().filter(|hold| hold.direction == direction) else {
            return Ok(false);
        };
        let has_begun = fs::read_to_string(&self.output)?.contains(&hold.text);
        hold.has_bytes.fetch_or(has_begun, Ordering::Relaxed);
        Ok(has_begun)
    }
}
