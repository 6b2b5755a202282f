//! A client that needs little CPU time, so that the members get most of the CPU. The client uses few
//! connections, and its requests are encoded before the measurement.

use anyhow::Result;
use bytes::Bytes;
use futures::future::try_join_all;
use prost::Message;

use super::http2::Connection;

/// The number of clients that a [`LeanClient`] simulates. They share its connections, and each has one request at a time.
pub const CLIENTS: usize = 1000;
const CONNECTIONS_PER_MEMBER: usize = 4;

/// Connections to all members.
pub struct LeanClient {
    connections: Vec<Connection>,
}

impl LeanClient {
    /// Connects to all members. An endpoint has the form `host:port`.
    pub async fn connect(endpoints: &[String]) -> Result<LeanClient> {
        let count = CONNECTIONS_PER_MEMBER * endpoints.len();
        let endpoints = endpoints.iter().cycle().take(count);
        let connections = try_join_all(endpoints.map(|to| Connection::open(to))).await?;
        Ok(LeanClient { connections })
    }

    /// Divides the messages between the simulated clients, and waits until every message has its response.
    /// `method` has the form `KV/Put`.
    pub async fn send(&mut self, method: &str, messages: &[Bytes]) -> Result<()> {
        let path = format!("/etcdserverpb.{method}");
        let clients = CLIENTS.div_ceil(self.connections.len());
        let share = messages.len().div_ceil(self.connections.len()).max(1);
        let shares = self.connections.iter_mut().zip(messages.chunks(share));
        let calls = shares.map(async |(connection, messages)| {
            connection.call(&path, &mut messages.iter(), clients).await
        });
        try_join_all(calls).await?;
        Ok(())
    }
}

/// Encodes a message for [`LeanClient::send`]: a compression flag, the length, and the content.
pub fn encode(message: &impl Message) -> Bytes {
    let content = message.encode_to_vec();
    let mut bytes = vec![0_u8];
    bytes.extend((content.len() as u32).to_be_bytes());
    bytes.extend(content);
    bytes.into()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use h2::RecvStream;
    use h2::server::SendResponse;
    use mainstay_proto::etcdserverpb::PutRequest;
    use tokio::net::TcpListener;
    use tonic::codegen::http::{HeaderMap, HeaderValue, Request, Response};

    use super::*;

    /// Reads a request and responds with this gRPC status. Only a successful response has a message.
    async fn respond(
        request: Request<RecvStream>,
        mut response: SendResponse<Bytes>,
        status: &'static str,
    ) -> Result<()> {
        let mut body = request.into_body();
        while let Some(data) = body.data().await {
            body.flow_control().release_capacity(data?.len())?;
        }
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static(status));
        let mut response = response.send_response(Response::new(()), false)?;
        if status == "0" {
            response.send_data(encode(&()), false)?;
        }
        response.send_trailers(trailers)?;
        Ok(())
    }

    /// Sends 2,500 requests to a server that responds with this gRPC status. Returns how many
    /// requests the server has received.
    async fn send_requests(status: &'static str) -> Result<usize> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let endpoint = listener.local_addr()?.to_string();
        let received = Arc::new(AtomicUsize::new(0));
        let counter = received.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let counter = counter.clone();
                tokio::spawn(async move {
                    let mut connection = h2::server::handshake(socket).await?;
                    while let Some(accepted) = connection.accept().await {
                        let (request, response) = accepted?;
                        counter.fetch_add(1, Ordering::Relaxed);
                        tokio::spawn(respond(request, response, status));
                    }
                    anyhow::Ok(())
                });
            }
        });
        let mut client = LeanClient::connect(&[endpoint]).await?;
        // Together the messages exceed the flow-control window of a connection.
        let put = PutRequest {
            value: vec![0; 256].into(),
            ..PutRequest::default()
        };
        let messages = vec![encode(&put); 2500];
        client.send("KV/Put", &messages).await?;
        Ok(received.load(Ordering::Relaxed))
    }

    #[tokio::test]
    async fn every_request_is_sent_once() {
        assert_eq!(send_requests("0").await.unwrap(), 2500);
    }

    #[tokio::test]
    async fn an_error_of_the_server_is_returned() {
        let error = send_requests("14").await.unwrap_err();
        assert!(error.to_string().contains("failed"), "{error}");
    }
}
