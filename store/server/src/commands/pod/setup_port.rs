//! The port on which a member with an empty volume waits for `init`. It has the same TLS as the peer port.
//!
//! The member greets each connection, which proves that its volume is empty. The other side then closes the connection,
//! or sends one [`Request`] and gets the result. All messages are frames with a length.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures::{SinkExt as _, StreamExt as _};
use mainstay_raft::Dialler;
use mainstay_transport::{RemoteAddress, Socket, Tls};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use super::config::{ANSWER_TIMEOUT, Member};

const FRAME_BYTES_MAX: usize = 1 << 20;
/// A connection ends if the request or the next part of a backup takes longer.
const SILENCE_MAX: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
struct Greeting {
    empty_member: String,
}

/// The first data of a new cluster.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Request {
    StartEmpty,
    /// The backup follows, and then an empty frame.
    Restore,
}

/// False if the member has data, or does not answer.
pub async fn is_empty(member: &Member, dialler: &Dialler) -> bool {
    match Connection::to_empty(member, dialler).await {
        Ok(connection) => connection.close().await.is_ok(),
        Err(_) => false,
    }
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub struct Connection(Framed<Box<dyn Stream>, LengthDelimitedCodec>);

impl Connection {
    fn over(stream: impl Stream + 'static) -> Connection {
        let mut codec = LengthDelimitedCodec::new();
        codec.set_max_frame_length(FRAME_BYTES_MAX);
        Connection(Framed::new(Box::new(stream), codec))
    }

    /// Succeeds only if the volume of this member is empty.
    pub async fn to_empty(member: &Member, dialler: &Dialler) -> Result<Connection> {
        let connect = async {
            let resolver = &dialler.resolver;
            let socket = resolver.connect(&member.host, member.setup_port).await?;
            let mut connection = match &dialler.tls {
                Some(tls) => Connection::over(tls.connect(socket, &member.host).await?),
                None => Connection::over(socket),
            };
            let greeting: Option<Greeting> = connection.receive().await?;
            let name = greeting.context("the connection was closed")?.empty_member;
            // A name server can still have the old address of a pod, which another pod has now.
            ensure!(name == member.name, "{name:?} has answered");
            Ok(connection)
        };
        timeout(ANSWER_TIMEOUT, connect).await?
    }

    /// Greets the other side, and returns its request if it has one.
    pub async fn accept(
        (socket, from): (Socket, RemoteAddress),
        tls: Option<&Tls>,
        own_name: &str,
    ) -> Result<Option<(Connection, Request)>> {
        let mut connection = match tls {
            Some(tls) => {
                let accepted = timeout(ANSWER_TIMEOUT, tls.accept(socket, from)).await??;
                Connection::over(accepted.stream)
            }
            None => Connection::over(socket),
        };
        let empty_member = own_name.to_owned();
        connection.send(&Greeting { empty_member }).await?;
        let request = timeout(SILENCE_MAX, connection.receive()).await??;
        Ok(request.map(|request| (connection, request)))
    }

    /// Ends a connection without a request.
    pub async fn close(mut self) -> Result<()> {
        Ok(self.0.get_mut().shutdown().await?)
    }

    pub async fn send(&mut self, message: &impl Serialize) -> Result<()> {
        let frame = Bytes::from(serde_json::to_vec(message)?);
        Ok(self.0.send(frame).await?)
    }

    /// `None` if the other side has closed the connection.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> Result<Option<T>> {
        let frame = self.0.next().await.transpose()?;
        let message = frame.map(|frame| serde_json::from_slice(&frame));
        Ok(message.transpose()?)
    }

    pub async fn send_backup(&mut self, mut backup: impl AsyncRead + Unpin) -> Result<()> {
        let mut buffer = vec![0; FRAME_BYTES_MAX];
        loop {
            let read = backup.read(&mut buffer).await;
            let length = read.context("cannot read the backup")?;
            let part = buffer.get(..length).unwrap_or_default();
            self.0.send(Bytes::copy_from_slice(part)).await?;
            if length == 0 {
                return Ok(());
            }
        }
    }

    /// Reads the whole backup even if it cannot be written, because the sender reads the result only afterwards.
    pub async fn receive_backup(&mut self, mut file: impl AsyncWrite + Unpin) -> Result<()> {
        let mut written = Ok(());
        loop {
            let frame = timeout(SILENCE_MAX, self.0.next()).await?;
            let part = frame.context("the backup is incomplete")??;
            if part.is_empty() {
                let flushed = written.and(file.flush().await);
                return flushed.context("cannot write the backup to the volume");
            }
            if written.is_ok() {
                written = file.write_all(&part).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair() -> (Connection, Connection) {
        let (one, other) = tokio::io::duplex(4096);
        (Connection::over(one), Connection::over(other))
    }

    #[tokio::test]
    async fn a_backup_of_several_frames_arrives_whole() {
        let (mut sender, mut receiver) = pair();
        let backup = Vec::from_iter((0..FRAME_BYTES_MAX + 7).map(|at| at.to_le_bytes()[0]));
        let mut copy = Vec::new();
        let sending = sender.send_backup(&backup[..]);
        tokio::try_join!(sending, receiver.receive_backup(&mut copy)).unwrap();
        assert!(copy == backup);
    }

    #[tokio::test]
    async fn a_lost_sender_is_not_the_end_of_a_backup() {
        let (mut sender, mut receiver) = pair();
        sender.send(&"half").await.unwrap();
        drop(sender);
        let error = receiver.receive_backup(Vec::new()).await.unwrap_err();
        assert_eq!(error.to_string(), "the backup is incomplete");
    }
}
