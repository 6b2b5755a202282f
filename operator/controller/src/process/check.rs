//! The command `check`: waits until an operator is ready. `helm test` runs this command, because the image of the operator
//! contains no other HTTP client, such as `curl`.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use http::{StatusCode, Uri};
use mainstay_operator_member::probe_port;
use mainstay_transport::Resolver;
use tokio::time::{Instant, sleep};

/// The time between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Args)]
pub struct Arguments {
    /// URL to request, such as `http://mainstay-operator.mainstay-system.svc:8080/readyz`.
    #[arg(long)]
    url: Uri,
    /// How many seconds to wait for a response with status 200.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(..=3600))]
    timeout: u64,
}

/// After the timeout, returns an error with the last response. The process then exits with code 1.
pub async fn run(arguments: &Arguments) -> Result<()> {
    let begin = Instant::now();
    loop {
        let Err(error) = request(&arguments.url).await else {
            tracing::info!(url = %arguments.url, "ready");
            return Ok(());
        };
        if begin.elapsed() >= Duration::from_secs(arguments.timeout) {
            return Err(error.context(format!("{} is not ready", arguments.url)));
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn request(url: &Uri) -> Result<()> {
    if url.scheme_str() != Some("http") {
        bail!("only http:// URLs are supported");
    }
    let host = url.host().context("the URL has no host")?;
    // IPv6 addresses are in brackets in a URL.
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let addresses = Resolver::system()?.lookup(host).await?;
    let address = addresses
        .first()
        .with_context(|| format!("{host} has no address"))?;
    let socket = (*address, url.port_u16().unwrap_or(80)).into();
    let path = url.path_and_query().map_or("/", |path| path.as_str());
    let (status, body) = probe_port::get(socket, path).await?;
    if status != StatusCode::OK {
        bail!("{status}: {}", String::from_utf8_lossy(&body).trim());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Answers each request with the next of `answers`.
    async fn serve(answers: &'static [&'static str]) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            for response in answers {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = [0; 1024];
                let _ = stream.read(&mut request).await.unwrap();
                let head = format!("HTTP/1.1 {response}\r\ncontent-length: 0\r\n\r\n");
                stream.write_all(head.as_bytes()).await.unwrap();
            }
        });
        port
    }

    fn arguments(port: u16, timeout: u64) -> Arguments {
        let url = format!("http://127.0.0.1:{port}/readyz").parse().unwrap();
        Arguments { url, timeout }
    }

    #[tokio::test]
    async fn the_check_retries_until_the_operator_is_ready() {
        let port = serve(&["503 Service Unavailable", "200 OK"]).await;
        run(&arguments(port, 30)).await.unwrap();
    }

    #[tokio::test]
    async fn the_error_contains_the_last_answer() {
        let port = serve(&["503 Service Unavailable"]).await;
        let error = run(&arguments(port, 0)).await.unwrap_err();
        assert!(format!("{error:#}").contains("503"), "{error:#}");
        let unreachable = arguments(1, 0);
        assert!(run(&unreachable).await.is_err());
        let secure = Arguments {
            url: "https://127.0.0.1/readyz".parse().unwrap(),
            timeout: 0,
        };
        assert!(run(&secure).await.is_err());
    }
}
