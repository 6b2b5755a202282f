//! A running etcd moves in, with the files and commands of `docs/kubernetes/migrate.md#move-a-running-etcd-to-the-operator`.

pub mod etcd;

use std::fs;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use mainstay_harness::manual;
use mainstay_harness::stage::Stage;
use serde_json::{Value, json};
use tempfile::TempDir;
use xtask::paths;

use super::cluster::{Cluster, LIMIT};
use super::etcdctl::Etcdctl;
use super::plugin;
use super::scenarios::manual::run_commands;
use crate::chart::terminal::section;
use crate::expect::expect_error;
use crate::kubectl::{Kubectl, wait_output};
use crate::objects::{custom_resource, restricted_namespace};

const PAGE: &str = "migrate.md";
const NAMESPACE: &str = "migration";
const TENANT: &str = "moving-team";

#[derive(Clone)]
struct Move {
    cluster: Cluster,
    folder: Arc<TempDir>,
    etcd_url: String,
}

pub fn add_cases(installed: &Stage<Kubectl>) {
    let standby = installed.case("migration: a standby follows etcd", |kubectl| {
        let test = Move::prepare(kubectl)?;
        test.start_standby()?;
        Ok(test)
    });
    standby.case("migration: resources wait, and backups go on", |test| {
        test.check_standby()
    });
    let opened = standby.case("migration: cancel, then switch", |test| {
        test.switch().map(|()| test.clone())
    });
    opened.case("migration: into a store", |test| test.move_store());
    opened.case("migration: the way back", |test| test.go_back());
    standby.step("migration: delete the namespaces", |test| {
        let delete = format!("delete namespace {TENANT} {NAMESPACE} --timeout=120s");
        test.cluster.kubectl.run(&delete)
    });
}

impl Move {
    fn prepare(kubectl: &Kubectl) -> Result<Move> {
        kubectl.apply(&[NAMESPACE, TENANT].map(restricted_namespace))?;
        let cluster = Cluster::in_namespace(kubectl, NAMESPACE, "db");
        let folder = Arc::new(tempfile::tempdir()?);
        let write = |name: &str, text: String| fs::write(folder.path().join(name), text);
        let page =
            paths::read_page("docs/kubernetes/migrate.md#move-a-running-etcd-to-the-operator")?;
        write("db.yaml", manual::blocks(&page, "yaml").concat())?;
        let image = concat!(
            "mainstay:",
            env!("CARGO_PKG_VERSION"),
            "\n          imagePullPolicy: Never"
        );
        for name in ["migrate.yaml", "migrate-backup.yaml"] {
            let sample = paths::read(&format!("deploy/samples/{name}"))?;
            write(name, sample.replace("registry.invalid/mainstay", image))?;
        }
        let etcd_url = etcd::create(&cluster.kubectl, folder.path())?;
        Ok(Move {
            cluster,
            folder,
            etcd_url,
        })
    }

    /// Runs a script with the variables of the page. `old` is etcdctl for the source.
    fn run(&self, script: &str) -> Result<String> {
        let [switch, _] = section(PAGE, "Switch")?;
        let from = switch.lines().next().context("the page sets no FROM")?;
        let script = format!(
            r#"AT_ETCD=--namespace={NAMESPACE}; ETCD={}; {from}
            old() {{ etcdctl --endpoints="$ETCD" --cacert=ca.crt --cert=tls.crt --key=tls.key "$@"; }}
            {}"#,
            self.etcd_url,
            script.replace("--timeout=15m", "--timeout=4m")
        );
        run_commands(&self.cluster, self.folder.path(), &script)
    }

    fn start_etcd(&self) -> Result<()> {
        self.run("kubectl scale statefulset etcd --replicas=1")?;
        wait_output(
            "etcd serves",
            LIMIT,
            || self.run("old put key first"),
            |_| true,
        )
        .map(drop)
    }

    fn wait_log(&self, text: &str) -> Result<()> {
        let kubectl = &self.cluster.kubectl;
        kubectl
            .wait_until(text, "logs job/db-migrate", |log| log.contains(text))
            .map(drop)
    }

    fn start_standby(&self) -> Result<()> {
        let [create, restore] = section(PAGE, "Start the standby")?;
        self.start_etcd()?;
        self.run("old user add root:old; old user grant-role root root; old auth enable")?;
        self.run(&create)?;
        self.wait_log("keeping the revisions")?;
        let output = self.run(&restore)?;
        ensure!(output.contains("target: standby"), "{output}");
        let revision = revision(&self.run("old put key second -w json")?)?;
        let message = format!("revision {revision}, lag below 1 s");
        self.cluster
            .wait_condition("Standby", "Standby", &[&message])
    }

    fn check_standby(&self) -> Result<()> {
        let (cluster, kubectl) = (&self.cluster, &self.cluster.kubectl);
        cluster.set_password("root", "new")?;
        cluster.patch(
            &json!({"auth": {"rootSecret": {"name": "root"}}, "stores": {"namespaces": [TENANT]}}),
        )?;
        let keys = json!({"cluster": "db", "prefix": "app/"});
        kubectl.apply(&[
            custom_resource("MainstayRole", "app", &json!({"cluster": "db"})),
            custom_resource("MainstayKeySet", "app", &keys),
        ])?;
        wait_reason(kubectl, "mainstayrole app", "ClusterStandby")?;
        wait_reason(kubectl, "mainstaykeyset app", "ClusterStandby")?;
        plugin::expect(cluster, "status", &["as a standby"])?;
        plugin::expect(
            cluster,
            "doctor",
            &["refuses its clients", "migrate status db"],
        )?;
        self.run("kubectl mainstay backup db --claim etcd-backup --wait; kubectl delete mainstaybackups --all").map(drop)
    }

    fn switch(&self) -> Result<()> {
        let [switch, clean_up] = section(PAGE, "Switch")?;
        let [cancel, _] = section(PAGE, "The way back")?;
        let failing = r#"kubectl mainstay migrate switch db "${FROM[@]}" --stop-command=false"#;
        expect_error(self.run(failing), "the fence is lifted")?;
        let retention = |policy: &str| {
            let patch =
                json!({"spec": {"persistentVolumeClaimRetentionPolicy": {"whenScaled": policy}}});
            self.run(&format!("kubectl patch statefulset etcd --patch '{patch}'"))
        };
        retention("Delete")?;
        expect_error(self.run(&switch), "would delete the volumes")?;
        retention("Retain")?;
        self.run(&failing.replace("false", "'kill -KILL $PPID' || true"))?;
        expect_error(self.run("old put key fenced"), "corrupt cluster")?;
        self.run(&cancel)?;
        let last = revision(&self.run("old put key last -w json")?)?;
        self.run(&switch)?;
        self.run("kubectl wait job/db-migrate --for=condition=Complete --timeout=60s")?;
        self.run(&clean_up)?;

        let etcdctl = Etcdctl::open(&self.cluster)?;
        etcdctl.expect_value("key", "last")?;
        let read = || etcdctl.run(&["--user=root:new", "get", "key", "-w=json"]);
        let found = revision(&wait_output(
            "root has the new password",
            LIMIT,
            read,
            |_| true,
        )?)?;
        ensure!(found == last, "the revision is {found}, not {last}");
        wait_reason(&self.cluster.kubectl, "mainstayrole app", "Reconciled")
    }

    fn move_store(&self) -> Result<()> {
        let store = format!("--store={TENANT}.a");
        self.start_etcd()?;
        let flags = format!(r"s/^\( *- \)run$/&\n\1{store}\n\1--client='$CLIENT'/");
        let [name] = section(PAGE, "Into one store")?;
        let name = name.replace("team-a", TENANT).replace("control-plane", "a");
        self.run(&format!(
            "{name}sed '{flags}' migrate.yaml | kubectl apply -f -"
        ))?;
        self.wait_log("behind, lag")?;

        let tenant = Cluster::in_namespace(&self.cluster.kubectl, TENANT, "db");
        let spec = json!({"cluster": "db", "clusterNamespace": NAMESPACE, "certificate": {"secretName": "a"}, "whenDeleted": "Delete"});
        tenant
            .kubectl
            .apply(&[custom_resource("MainstayStore", "a", &spec)])?;
        let wait = |reason| wait_reason(&tenant.kubectl, "mainstaystore a", reason);
        wait("StoreStandby")?;
        let etcdctl = Etcdctl::for_address(&tenant, "a", self.cluster.client_address()?)?;

        self.run("old put key tenant")?;
        let [switch, _] = section(PAGE, "Switch")?;
        self.run(&switch.replace("switch db", &format!("switch db {store}")))?;
        wait("Reconciled")?;
        etcdctl.expect_value("key", "tenant")?;
        self.delete_while_it_moves(&tenant, &etcdctl)
    }

    fn delete_while_it_moves(&self, tenant: &Cluster, etcdctl: &Etcdctl) -> Result<()> {
        let root = Etcdctl::open(&self.cluster)?;
        let to = root.flags().join(" ");
        let from = root
            .flags()
            .map(|flag| flag.replacen("--", "--from-", 1))
            .join(" ");
        let mainstay = paths::debug_program("mainstay")?;
        let onwards = format!("{to} {from} --from-store={TENANT}.a --store=next");
        self.run(&format!(
            "mkfifo log; {mainstay:?} migrate run {onwards} --client=next >log & grep -q 'ready for' log; kill $!"
        ))?;
        tenant.kubectl.run("delete mainstaystore a --wait=false")?;
        wait_reason(&tenant.kubectl, "mainstaystore a", "StoreRefused")?;
        etcdctl.expect_value("key", "tenant")?;
        self.run(&format!(
            "{mainstay:?} migrate switch {onwards} --accept-other-clients"
        ))?;
        tenant
            .kubectl
            .run("delete mainstaystore a --ignore-not-found --timeout=120s")?;
        self.run(&format!("{mainstay:?} store delete next --with-data {to}"))
            .map(drop)
    }

    fn go_back(&self) -> Result<()> {
        let [_, back] = section(PAGE, "The way back")?;
        let etcdctl = Etcdctl::open(&self.cluster)?;
        expect_error(
            self.run("kubectl mainstay migrate back db missing/back.db"),
            "cannot write",
        )?;
        let last = revision(&etcdctl.run(&["put", "key", "back", "-w=json"])?)?;
        self.run(&back)?;
        let saved: Value = serde_json::from_str(&self.run(
            "etcdutl snapshot restore back.db >&2; etcdutl snapshot status back.db -w json",
        )?)?;
        ensure!(saved["revision"] == last, "{saved} lacks revision {last}");
        self.cluster
            .wait_condition("Standby", "Standby", &["lag unknown"])?;
        self.run("kubectl mainstay migrate open db --force")?;
        self.cluster.wait_condition("Standby", "Opened", &[])
    }
}

/// The revision in a JSON response of etcdctl.
fn revision(response: &str) -> Result<i64> {
    let revision = serde_json::from_str::<Value>(response)?["header"]["revision"].as_i64();
    revision.with_context(|| format!("no revision in {response}"))
}

fn wait_reason(kubectl: &Kubectl, object: &str, reason: &str) -> Result<()> {
    let path = "{.status.conditions[0].reason}";
    kubectl
        .wait_field(object, path, |found| found == reason)
        .map(drop)
}
