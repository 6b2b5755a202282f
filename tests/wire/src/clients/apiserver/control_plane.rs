use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_harness::api_server::ApiServer;
use mainstay_harness::background::Background;
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use tempfile::TempDir;

use crate::support::cluster::Cluster;
use crate::support::options::Options;
use crate::support::plain_http::{HttpResponse, call};

const READY_WAIT: Duration = Duration::from_secs(120);

/// A running kube-apiserver, and `kubectl proxy` in front of it. The proxy adds TLS and the token to requests.
#[derive(Debug)]
pub struct ControlPlane {
    pub kubectl: PathBuf,
    pub server: ApiServer,
    /// Port of the proxy: plain HTTP on loopback.
    pub port: u16,
    _proxy: Background,
    _dir: TempDir,
}

impl ControlPlane {
    /// Starts the API server and the proxy, and waits until the API server is ready.
    pub async fn start(options: &Options, cluster: &Cluster) -> Result<Self> {
        let mut datastore = vec![format!("--etcd-servers={}", cluster.endpoints())];
        if let Some(certificates) = &cluster.certificates {
            let client = &certificates.client;
            datastore.extend([
                format!("--etcd-cafile={}", certificates.ca.display()),
                format!("--etcd-certfile={}", client.cert.display()),
                format!("--etcd-keyfile={}", client.key.display()),
            ]);
        }
        Self::with_datastore(options, &datastore).await
    }

    /// Like [`ControlPlane::start`], with these flags for etcd.
    pub async fn with_datastore(options: &Options, datastore: &[String]) -> Result<Self> {
        let dir = tempfile::Builder::new()
            .prefix("mainstay-apiserver-")
            .tempdir()?;
        let program = match &options.api_server {
            Some(program) => program.clone(),
            None => options.program("kube-apiserver")?,
        };
        let address = Ipv4Addr::LOCALHOST.into();
        let server = ApiServer::start(&program, dir.path(), address, datastore)?;
        let (kubectl, port) = (options.program("kubectl")?, free_port()?);
        let mut proxy = Command::new(&kubectl);
        proxy
            .arg("proxy")
            .arg(format!("--port={port}"))
            .arg(format!("--kubeconfig={}", server.kubeconfig.display()));
        let control_plane = Self {
            kubectl,
            server,
            port,
            _proxy: Background::start(&mut proxy, &dir.path().join("proxy.log"))?,
            _dir: dir,
        };
        let ready = control_plane.wait_until_ready(READY_WAIT).await;
        ready.with_context(|| control_plane.server.process.log_tail())?;
        Ok(control_plane)
    }

    pub async fn wait_until_ready(&self, limit: Duration) -> Result<()> {
        let what = "the API server is ready";
        wait_async(what, limit, tokio::time::sleep, async || {
            Ok(self.get("/readyz").await.is_ok())
        })
        .await
        .map(drop)
    }

    /// Sends a GET request, which must succeed.
    pub async fn get(&self, path: &str) -> Result<HttpResponse> {
        get(self.port, path).await
    }

    /// The API server's counters.
    pub async fn metrics(&self) -> Result<BTreeMap<String, u64>> {
        let response = self.get("/metrics").await?;
        let lines = response.body.lines().filter(|line| !line.starts_with('#'));
        let counters = lines.filter_map(|line| {
            let (name, value) = line.rsplit_once(' ')?;
            Some((name.to_owned(), value.parse::<f64>().ok()? as u64))
        });
        Ok(counters.collect())
    }
}

/// Sends a GET request, which must succeed.
pub async fn get(port: u16, path: &str) -> Result<HttpResponse> {
    let response = call(port, "GET", path).await?;
    ensure!(response.status == 200, "{path}: {response:?}");
    Ok(response)
}
