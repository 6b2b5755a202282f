//! A server may refuse a request before it has received the whole request. When the rest of the request
//! arrives, the server must not close the connection, because other calls use that connection.

use anyhow::{Result, bail, ensure};

use super::{RANGE, range};
use crate::operations::telemetry::compare_members;
use crate::operations::telemetry::frames::{
    Client, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, RESET, header_block, prefixed,
};
use crate::support::options::Options;

/// An unknown method, which is refused before the message arrives.
const UNKNOWN: &str = "/etcdserverpb.KV/Unknown";

/// The number of concurrent refused requests, and of rounds on one connection. With these numbers, the test
/// exceeds the default limits of the `h2` crate: 50 concurrent refused requests, and 1,024 in total.
const CONCURRENT: u32 = 100;
const ROUNDS: u32 = 25;

/// Many requests are refused before their messages are sent. Then the connection must still work.
pub async fn refused_early(options: &Options) -> Result<()> {
    compare_members(options, &[], async |cluster| {
        let mut client = Client::connect(cluster.members[0].client_port).await?;
        let headers = header_block(UNKNOWN, "localhost")?;
        let message = prefixed(&range())?;
        for round in 0..ROUNDS {
            let streams = (0..CONCURRENT).map(|at| (round * CONCURRENT + at) * 2 + 1);
            for stream in streams.clone() {
                client.send(HEADERS, END_HEADERS, stream, &headers).await?;
            }
            wait_for_ends(&mut client, CONCURRENT).await?;
            for stream in streams {
                client.send(DATA, END_STREAM, stream, &message).await?;
            }
        }
        let last_stream = ROUNDS * CONCURRENT * 2 + 1;
        client.call(last_stream, RANGE, &range()).await?;
        client.send(DATA, END_STREAM, last_stream, &[]).await?;
        loop {
            let frame = client.receive().await?;
            ensure!(frame.kind != GOAWAY, "the connection ended: {frame:?}");
            if frame.kind == DATA && frame.stream == last_stream {
                return Ok(());
            }
        }
    })
    .await
}

/// Waits until this many streams have ended.
async fn wait_for_ends(client: &mut Client, mut streams: u32) -> Result<()> {
    while streams > 0 {
        let frame = client.receive().await?;
        match frame.kind {
            GOAWAY => bail!("the connection ended with {streams} open streams: {frame:?}"),
            RESET => {}
            HEADERS if frame.flags & END_STREAM != 0 => streams -= 1,
            _ => {}
        }
    }
    Ok(())
}
