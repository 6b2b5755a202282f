//! A connection to a test's member that the test can cut.

use std::io;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::client::Client;
use crate::tasks::Task;

/// The network between one process and the member. Give each replica or worker of a test its own link. To let it crash, cut the link
/// first: otherwise a task that you abort still resigns in order, and nobody waits for its lease.
#[derive(Debug)]
pub struct Link {
    client: Client,
    is_cut: watch::Sender<bool>,
    _task: Task,
}

impl Link {
    pub(super) async fn to(address: String) -> io::Result<Link> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let builder = Client::builder().endpoint(listener.local_addr()?.to_string());
        let is_cut = watch::Sender::new(false);
        Ok(Link {
            client: builder.build().map_err(io::Error::other)?,
            _task: Task::spawn(accept(listener, address, is_cut.subscribe())),
            is_cut,
        })
    }

    /// A client that uses this link, and shares nothing with the clients of other links.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Closes all connections, and each new one, until [`Link::heal`].
    pub fn cut(&self) {
        self.is_cut.send_replace(true);
    }

    pub fn heal(&self) {
        self.is_cut.send_replace(false);
    }
}

async fn accept(listener: TcpListener, address: String, is_cut: watch::Receiver<bool>) {
    let mut connections = JoinSet::new();
    loop {
        let client = match listener.accept().await {
            Ok((client, _)) => client,
            Err(error) => {
                return tracing::error!(%error, "the link of a test cannot accept connections");
            }
        };
        while connections.try_join_next().is_some() {}
        let (address, mut is_cut) = (address.clone(), is_cut.clone());
        connections.spawn(async move {
            tokio::select! {
                biased;
                _ = is_cut.wait_for(|is_cut| *is_cut) => {}
                result = forward(client, address) => tracing::debug!(?result, "a connection of a test has ended"),
            }
        });
    }
}

async fn forward(mut client: TcpStream, address: String) -> io::Result<()> {
    let mut member = TcpStream::connect(address).await?;
    client.set_nodelay(true)?;
    member.set_nodelay(true)?;
    copy_bidirectional(&mut client, &mut member).await.map(drop)
}
