//! Forwards local ports to the members through the API server, like `kubectl port-forward`. The user's machine usually cannot
//! reach the pods directly.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context as _, Result};
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt};
use mainstay_operator_act::labels::{CLIENT_PORT, METRICS_PORT};
use mainstay_operator_observe::Ports;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::{Target, objects};

/// The forwarded ports. They are closed when this is dropped.
pub struct Forwards {
    pub ports: BTreeMap<u32, Ports>,
    _listeners: JoinSet<()>,
}

/// Forwards the client port and the metrics port of each pod of the cluster.
pub async fn open(target: &Target, cluster: &str) -> Result<Forwards> {
    let api: Api<Pod> = Api::namespaced(target.client.clone(), &target.namespace);
    let pods = api.list(&objects::of_cluster(cluster)).await;
    let pods = pods.context("pods cannot be read")?;
    let (mut ports, mut listeners) = (BTreeMap::new(), JoinSet::new());
    for name in pods.items.iter().map(ResourceExt::name_any) {
        let Some(ordinal) = objects::ordinal(cluster, &name) else {
            continue;
        };
        let client = listen(&mut listeners, &api, &name, CLIENT_PORT).await?;
        let probes = listen(&mut listeners, &api, &name, METRICS_PORT).await?;
        ports.insert(ordinal, Ports { client, probes });
    }
    Ok(Forwards {
        ports,
        _listeners: listeners,
    })
}

async fn listen(
    listeners: &mut JoinSet<()>,
    api: &Api<Pod>,
    pod: &str,
    port: u16,
) -> Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = listener.local_addr()?;
    let (api, pod) = (api.clone(), pod.to_owned());
    listeners.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            let (api, pod) = (api.clone(), pod.clone());
            connections.spawn(async move {
                // A debug line is enough: the code that opened this connection sees it fail, and reports that.
                if let Err(error) = forward(&api, &pod, port, stream).await {
                    tracing::debug!(pod, port, %error, "cannot forward a connection");
                }
            });
        }
    });
    Ok(address)
}

async fn forward(api: &Api<Pod>, pod: &str, port: u16, mut stream: TcpStream) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut forwarder = api.portforward(pod, &[port]).await?;
    let remote = forwarder.take_stream(port);
    let mut remote = remote.context("the port-forward has no stream")?;
    copy_bidirectional(&mut stream, &mut remote).await?;
    Ok(())
}
