//! The three requests to the Kubernetes API that the hook needs. A Kubernetes library would add its types to every server.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use mainstay_transport::{ClientFiles, ClientTls};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, RequestBuilder, StatusCode};
use serde_json::Value;
use zeroize::Zeroizing;

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Claim,
    ConfigMap,
    Job,
    Secret,
    StatefulSet,
}

/// The objects in the namespace of this pod.
pub struct Api {
    client: Client,
    server: String,
    namespace: String,
    token: Zeroizing<String>,
}

impl Api {
    pub fn in_pod() -> Result<Api> {
        let file = |name: &str| Path::new(SERVICE_ACCOUNT).join(name);
        let read = |name: &str| {
            fs::read_to_string(file(name)).with_context(|| file(name).display().to_string())
        };
        let variable = |name: &'static str| std::env::var(name).context(name);
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        let files = ClientFiles {
            trusted_ca: Some(file("ca.crt")),
            ..ClientFiles::default()
        };
        let tls = ClientTls::open(&files, &[b"http/1.1"])?.config().clone();
        let client = Client::builder().tls_backend_preconfigured(tls).no_proxy();
        Ok(Api {
            client: client.timeout(TIMEOUT).build()?,
            server: match host.contains(':') {
                true => format!("https://[{host}]:{port}"),
                false => format!("https://{host}:{port}"),
            },
            namespace: read("namespace")?,
            token: Zeroizing::new(read("token")?),
        })
    }

    fn url(&self, kind: Kind) -> String {
        let (group, resource) = match kind {
            Kind::Claim => ("api/v1", "persistentvolumeclaims"),
            Kind::ConfigMap => ("api/v1", "configmaps"),
            Kind::Job => ("apis/batch/v1", "jobs"),
            Kind::Secret => ("api/v1", "secrets"),
            Kind::StatefulSet => ("apis/apps/v1", "statefulsets"),
        };
        let (server, namespace) = (&self.server, &self.namespace);
        format!("{server}/{group}/namespaces/{namespace}/{resource}")
    }

    pub async fn get(&self, kind: Kind, name: &str) -> Result<Option<Value>> {
        let request = self.client.get(format!("{}/{name}", self.url(kind)));
        let found = self.send(request).await;
        found.with_context(|| format!("cannot read the {kind:?} {name}"))
    }

    /// Fails if the object exists.
    pub async fn create(&self, kind: Kind, name: &str, mut object: Value) -> Result<()> {
        object["metadata"]["name"] = name.into();
        let request = self.client.post(self.url(kind)).body(object.to_string());
        let created = self.send(request.header(CONTENT_TYPE, "application/json"));
        let context = || format!("cannot create the {kind:?} {name}");
        created.await.with_context(context)?.with_context(context)?;
        println!("created the {kind:?} {name}");
        Ok(())
    }

    /// Merges `patch` into the object. Returns the result, or `None` if the object does not exist.
    pub async fn patch(&self, kind: Kind, name: &str, patch: &Value) -> Result<Option<Value>> {
        let request = self.client.patch(format!("{}/{name}", self.url(kind)));
        let request = request.header(CONTENT_TYPE, "application/merge-patch+json");
        let patched = self.send(request.body(patch.to_string())).await;
        patched.with_context(|| format!("cannot change the {kind:?} {name}"))
    }

    async fn send(&self, request: RequestBuilder) -> Result<Option<Value>> {
        let response = request.bearer_auth(self.token.as_str()).send().await?;
        let status = response.status();
        let body = serde_json::from_slice::<Value>(&response.bytes().await?).context(status)?;
        if status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        ensure!(status.is_success(), "{status}: {}", body["message"]);
        Ok(Some(body))
    }
}
