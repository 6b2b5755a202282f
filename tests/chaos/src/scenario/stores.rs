//! Three stores in one cluster. Each has its own clients and its own history, and all use the same keys.

use std::{mem::take, time::Duration};

use mainstay_proto::admin::{CreateStoreRequest, StoreSettings, stores_client::StoresClient};
use mainstay_proto::etcdserverpb::{self as pb, auth_client::AuthClient};
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::Instant;
use tonic::Status;

use super::{Case, scenario};
use crate::{
    cluster::{Cluster, Setup},
    faults,
    load::LoadConfig,
    options::{Flags, Options},
    recorder::Recorder,
    session::{Findings, Session},
    stores::ROOT,
    tally::Tally,
};

const STORES: [&str; 3] = ["a", "b", "c"];
/// Even a slow machine reaches this rate in each store, on average over the run.
const MIN_RESPONSES_PER_SECOND: u64 = 3;

pub fn cases(_: &Flags) -> Vec<Case> {
    vec![scenario("faults under load", with_faults)]
}

fn setup(setup: Setup) -> Setup {
    Setup {
        has_certificates: true,
        // The log is so short that a stopped member soon needs a snapshot.
        flags: vec![
            "--snapshot-count=50".to_owned(),
            "--snapshot-catchup-entries=200".to_owned(),
        ],
        ..setup
    }
}

pub(super) async fn enable_auth(cluster: &Cluster) -> anyhow::Result<()> {
    let mut auth = AuthClient::new(cluster.probe(0).channel());
    let options = Some(mainstay_proto::authpb::UserAddOptions { no_password: true });
    auth.user_add(pb::AuthUserAddRequest {
        name: ROOT.into(),
        options,
        ..Default::default()
    })
    .await?;
    auth.user_grant_role(pb::AuthUserGrantRoleRequest {
        user: ROOT.into(),
        role: ROOT.into(),
    })
    .await?;
    auth.auth_enable(pb::AuthEnableRequest {}).await?;
    Ok(())
}

pub(super) async fn create(cluster: &Cluster, name: &str) -> Result<(), Status> {
    let settings = Some(StoreSettings {
        name: name.into(),
        clients: vec![name.into()],
        ..Default::default()
    });
    StoresClient::new(cluster.probe(0).channel())
        .create(CreateStoreRequest { settings })
        .await
        .map(drop)
}

async fn with_faults(options: &Options, tally: &mut Tally) -> anyhow::Result<()> {
    let setup = Setup {
        members: options.flags.members,
        ..Setup::default()
    };
    let config = LoadConfig {
        clients: 4,
        watchers: 2,
        ..LoadConfig::default()
    };
    for findings in run(options, "run", setup, config, options.flags.seconds, tally).await? {
        let (answered, wanted) = (
            findings.history.answered().count() as u64,
            options.flags.seconds * MIN_RESPONSES_PER_SECOND,
        );
        let enough = (answered >= wanted)
            .then_some(())
            .ok_or(format!("{answered} of {wanted}"));
        tally.outcome("the store has answered enough operations", enough);
    }
    Ok(())
}

/// Injects faults for some seconds, and checks the history of each store.
///
/// # Errors
/// If the scenario cannot run on this machine.
pub async fn run(
    options: &Options,
    name: &str,
    base: Setup,
    config: LoadConfig,
    seconds: u64,
    tally: &mut Tally,
) -> anyhow::Result<Vec<Findings>> {
    let (mut random, directory) = (
        StdRng::seed_from_u64(options.seed),
        options.directory.join(name),
    );
    let mut cluster = Cluster::start(options, &setup(base), &directory).await?;
    enable_auth(&cluster).await?;
    for store in STORES {
        create(&cluster, store).await?;
    }
    // After this, each member knows all stores.
    cluster.recover().await?;
    let (recorder, mut sessions) = (Recorder::default(), Vec::new());
    for store in STORES {
        cluster.act_as(store)?;
        std::fs::create_dir_all(directory.join(store))?;
        let mut session = Session::on(
            cluster,
            options,
            directory.join(store),
            recorder.beside(),
            config,
            &mut random,
        )?;
        cluster = take(&mut session.cluster);
        sessions.push(session);
    }
    let deadline = Instant::now() + Duration::from_secs(seconds);
    let injected = faults::run(
        &mut cluster,
        &recorder,
        options.can_mount,
        deadline,
        false,
        &mut random,
    )
    .await;
    tally.outcome(
        "the cluster recovered after every fault",
        injected.map(drop),
    );
    let (faults, mut findings) = (recorder.take().faults, Vec::new());
    sessions.iter().for_each(Session::stop_load);
    for (store, mut session) in STORES.into_iter().zip(sessions) {
        tally.note(format!("store {store}:"));
        cluster.act_as(store)?;
        session.cluster = cluster;
        session.recorder.set_faults(faults.clone());
        findings.push(session.finish(tally).await?);
        cluster = take(&mut session.cluster);
    }
    Ok(findings)
}
