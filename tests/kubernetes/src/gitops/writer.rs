//! A client of the chart's cluster that writes new keys, and remembers which writes were acknowledged.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use mainstay_client::Client;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::application::Application;

const PAUSE: Duration = Duration::from_millis(100);

pub struct Writer {
    runtime: Runtime,
    stop: watch::Sender<bool>,
    acknowledged: JoinHandle<BTreeSet<String>>,
}

/// Logs in with the password that the Secret has now.
fn connect(app: &Application) -> Result<Client> {
    let address = app
        .kubectl
        .field("service db-mainstay", "{.spec.clusterIP}")?;
    let builder = Client::builder().endpoint(format!("http://{address}:2379"));
    let password = app.secret("db-mainstay-root", "password")?;
    let builder = builder
        .user("root", password)
        .deadline(Duration::from_secs(20));
    Ok(builder.build()?)
}

impl Writer {
    /// The Service must keep its address. The first write has succeeded when this returns.
    pub fn start(app: &Application) -> Result<Writer> {
        let runtime = Runtime::new()?;
        let (stop, stopped) = watch::channel(false);
        let client = runtime.block_on(async { connect(app) })?;
        runtime.block_on(async { client.put("key/first", "value").await })?;
        let acknowledged = runtime.spawn(async move {
            let mut keys = BTreeSet::from(["key/first".to_owned()]);
            for key in (0..).map(|number| format!("key/{number}")) {
                if *stopped.borrow() {
                    break;
                }
                if client.put(&key, "value").await.is_ok() {
                    keys.insert(key);
                }
                tokio::time::sleep(PAUSE).await;
            }
            keys
        });
        Ok(Writer {
            runtime,
            stop,
            acknowledged,
        })
    }

    /// Stops writing, and checks that the cluster has this number of members and each acknowledged write.
    pub fn finish(self, app: &Application, members: usize) -> Result<()> {
        self.stop.send_replace(true);
        self.runtime.block_on(async {
            let client = connect(app)?;
            let found = client.cluster().members().await?.members.len();
            ensure!(found == members, "the cluster has {found} members");
            for key in self.acknowledged.await? {
                ensure!(client.get(&key).await?.count == 1, "{key} is lost");
            }
            Ok(())
        })
    }
}
