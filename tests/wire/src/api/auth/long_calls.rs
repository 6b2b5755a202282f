use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use mainstay_proto::authpb::permission::Type;
use mainstay_proto::etcdserverpb as pb;
use prost::Message;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::transport::Channel;

use super::fixture::{self, Fixture};
use super::rpc::{self, Call};
use crate::clients::mainstay_client::{poll, wait_for};
use crate::operations::snapshot::Product;
use crate::support::options::Options;

/// The number of stored values. Together they are larger than the flow-control windows of a connection. So
/// the stream of a client that stops reading stays open.
const VALUES: usize = 240;
const VALUE_BYTES: usize = 100 * 1024;

/// Long-running calls. The test takes away the permission for each call while the call is open.
const CALLS: [&str; 5] = ["observe", "range-stream", "snapshot", "lock", "campaign"];

/// A long-running call ends with an error when its user loses the permission, gets a new password or
/// is deleted.
pub async fn run(options: &Options) -> Result<()> {
    let fixture = Fixture::open(&fixture::plan(options, Product::Mainstay, &[])).await?;
    for number in 0..VALUES {
        let put = pb::PutRequest {
            value: vec![b'v'; VALUE_BYTES].into(),
            ..rpc::put_request(&format!("k/{number}"))
        };
        fixture.call_as_root(&Call::new("KV/Put", &put)).await?;
    }
    // Root takes two locks, so that the calls `lock` and `campaign` have to wait. A lock also blocks the
    // election with the same name, because both use the same keys.
    for name in ["locked", "contested"] {
        fixture.call_as_root(&rpc::lock(name, 0)).await?;
    }
    for (change, texts) in [
        ("role", &["permission denied"][..]),
        ("password", &["revision of auth store is old"]),
        ("user", &["permission denied", "user name not found"]),
    ] {
        for call in CALLS {
            let name = format!("{call}-{change}");
            let status = end_reason(&fixture, call, change, &name)
                .await
                .context(name)?;
            let is_expected = texts.iter().any(|text| status.message().contains(text));
            ensure!(is_expected, "{call} after a change of {change}: {status:?}");
        }
    }
    Ok(())
}

/// Opens a call as a new user. Then revokes the user's role, changes the password or deletes the user.
/// Returns the error that ends the call.
async fn end_reason(
    fixture: &Fixture,
    kind: &'static str,
    change: &str,
    name: &str,
) -> Result<Status> {
    let everything = [(Type::Readwrite, "\0", "\0")];
    let token = fixture.add_user(name, &everything).await?;
    let role = match kind {
        "snapshot" => {
            let grant = fixture::grant_role(name, "root");
            fixture.call_as_root(&grant).await?;
            "root"
        }
        _ => name,
    };
    let before = fixture.member_status().await?.header.context("no header")?;
    let (open_sender, open_receiver) = oneshot::channel();
    let (resume, resumed) = oneshot::channel();
    let call = open(fixture.channel.clone(), token, kind, open_sender, resumed);
    open_receiver.await.context("the call did not start")?;
    match kind {
        "lock" => wait_for_contender(fixture, "locked", before.revision).await?,
        "campaign" => wait_for_contender(fixture, "contested", before.revision).await?,
        _ => {}
    }
    let change = match change {
        "role" => fixture::revoke_role(name, role),
        "password" => fixture::change_password(name, "another"),
        _ => fixture::user_delete(name),
    };
    fixture.call_as_root(&change).await?;
    drop(resume);
    match wait_for("the end of the call after the change", call).await?? {
        Ok(()) => bail!("the call ended without an error"),
        Err(status) => Ok(status),
    }
}

/// Waits until the lock or election has a key that was created after `revision`.
async fn wait_for_contender(fixture: &Fixture, name: &str, revision: i64) -> Result<()> {
    let request = pb::RangeRequest {
        min_create_revision: revision + 1,
        ..rpc::range_request(&format!("{name}/"), &format!("{name}0"))
    };
    let call = Call::new("KV/Range", &request);
    poll("the key of the waiting call", async || {
        let found = pb::RangeResponse::decode(fixture.call_as_root(&call).await?)?;
        Ok((!found.kvs.is_empty()).then_some(()))
    })
    .await
}

/// Reports that the call is open.
type OpenSender = oneshot::Sender<()>;

/// A stream is not read between its first message and the end of `resumed`.
fn open(
    channel: Channel,
    token: String,
    kind: &'static str,
    open_sender: OpenSender,
    resumed: oneshot::Receiver<()>,
) -> JoinHandle<Result<(), Status>> {
    tokio::spawn(async move {
        let call = match kind {
            "observe" => rpc::observe("contested"),
            "range-stream" => Call::new("KV/RangeStream", &rpc::range_request("k/", "k0")),
            "snapshot" => Call::empty("Maintenance/Snapshot"),
            "lock" => rpc::lock("locked", 0),
            _ => rpc::campaign("contested", 0),
        };
        let responses = rpc::start(&channel, Some(&token), &call);
        if matches!(kind, "lock" | "campaign") {
            // These calls respond only when they get the lock, which never happens. The pause lets
            // the call read the keys of the others, before it starts to wait.
            let (responses, ()) = tokio::join!(responses, async {
                tokio::time::sleep(Duration::from_millis(500)).await;
                let _ = open_sender.send(());
            });
            return responses?.message().await.map(|_| ());
        }
        let mut responses = responses.await?;
        responses.message().await?;
        let _ = open_sender.send(());
        // `end_reason` drops the sender after its change.
        let _ = resumed.await;
        while responses.message().await?.is_some() {}
        Ok(())
    })
}
