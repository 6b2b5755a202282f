use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::Value;
use tokio::io::{
    AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf, split,
};

use crate::support::http_endpoint::{HttpEndpoint, Stream};

/// How long to wait for a line of a stream.
const LINE_WAIT: Duration = Duration::from_secs(10);

/// A POST request whose body is sent while the response is read. It uses HTTP/1.1 with chunks in
/// both directions.
pub struct StreamingPost {
    reader: BufReader<ReadHalf<Box<dyn Stream>>>,
    writer: WriteHalf<Box<dyn Stream>>,
    /// Set when the headers of the response were received.
    status: Option<u16>,
    /// Received bytes that are not a complete line yet.
    text: Vec<u8>,
    /// The response body is complete.
    ended: bool,
}

/// Encodes a chunk (RFC 9112, section 7.1).
fn chunk(piece: &str) -> String {
    format!("{:x}\r\n{piece}\r\n", piece.len())
}

impl StreamingPost {
    pub async fn open(
        endpoint: &HttpEndpoint,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Result<StreamingPost> {
        let (reader, mut writer) = split(endpoint.open().await?);
        let mut head = format!(
            "POST {path} HTTP/1.1\r\nHost: {}\r\nTransfer-Encoding: chunked\r\n",
            endpoint.host()
        );
        for (name, value) in headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        head.push_str("\r\n");
        writer.write_all(head.as_bytes()).await?;
        writer.flush().await?;
        Ok(StreamingPost {
            reader: BufReader::new(reader),
            writer,
            status: None,
            text: Vec::new(),
            ended: false,
        })
    }

    /// Sends a part of the body.
    pub async fn send(&mut self, piece: &str) -> Result<()> {
        self.writer.write_all(chunk(piece).as_bytes()).await?;
        Ok(self.writer.flush().await?)
    }

    /// Sends the whole body in one write, with one chunk for each piece. A second write could be lost:
    /// etcd uses Go's HTTP server, which discards the unread part of a body when the response begins.
    /// For the same reason, the body must fit into the first 512 bytes that Go's JSON decoder reads.
    pub async fn send_all(&mut self, pieces: &[&str]) -> Result<()> {
        let mut body: String = pieces.iter().map(|piece| chunk(piece)).collect();
        body.push_str("0\r\n\r\n");
        self.writer.write_all(body.as_bytes()).await?;
        Ok(self.writer.flush().await?)
    }

    /// Waits for the status of the response.
    pub async fn status(&mut self) -> Result<u16> {
        if let Some(status) = self.status {
            return Ok(status);
        }
        let head = tokio::time::timeout(LINE_WAIT, self.read_head()).await;
        head.context("no response")?
    }

    async fn read_head(&mut self) -> Result<u16> {
        let mut line = String::new();
        self.reader.read_line(&mut line).await?;
        let status = line.split(' ').nth(1).context("no status")?.parse()?;
        let mut length = None;
        loop {
            line.clear();
            self.reader.read_line(&mut line).await?;
            let line = line.trim().to_ascii_lowercase();
            if line.is_empty() {
                break;
            }
            if let Some(value) = line.strip_prefix("content-length:") {
                length = Some(value.trim().parse::<usize>()?);
            }
        }
        self.status = Some(status);
        if let Some(length) = length {
            let mut body = vec![0; length];
            self.reader.read_exact(&mut body).await?;
            self.text = body;
            self.text.push(b'\n');
            self.ended = true;
        }
        Ok(status)
    }

    /// The next line of the response, `None` at its end.
    pub async fn line(&mut self) -> Result<Option<Value>> {
        self.status().await?;
        let line = tokio::time::timeout(LINE_WAIT, self.read_line()).await;
        line.context("no line was received")?
    }

    async fn read_line(&mut self) -> Result<Option<Value>> {
        loop {
            if let Some(at) = self.text.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.text.drain(..=at).collect();
                if line.trim_ascii().is_empty() {
                    continue;
                }
                return Ok(Some(serde_json::from_slice(&line)?));
            }
            if self.ended {
                return Ok(None);
            }
            let mut size = String::new();
            if self.reader.read_line(&mut size).await? == 0 {
                return Ok(None);
            }
            let size = usize::from_str_radix(size.trim(), 16).context("invalid chunk size")?;
            let mut chunk = vec![0; size + 2];
            self.reader.read_exact(&mut chunk).await?;
            if size == 0 {
                self.ended = true;
                if !self.text.is_empty() {
                    bail!("the last line is incomplete");
                }
                return Ok(None);
            }
            self.text.extend_from_slice(&chunk[..size]);
        }
    }
}
