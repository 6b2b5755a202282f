//! Follows `docs/kubeadm.md` on a node: from etcd to Mainstay and back, under one running API server.

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use mainstay_harness::stage::{self, Case};
use mainstay_harness::{command, manual, process};
use serde_json::{Value, json};
use tempfile::TempDir;
use xtask::{images, paths};

use super::{MANIFESTS, VERSION, write_config};
use crate::node::{Node, Options};
use crate::{NAME, cgroup, image};

const OUR_VERSION: &str = env!("CARGO_PKG_VERSION");
/// The page's loops have no limit of their own.
const SCRIPT_LIMIT: &str = "240s";
const POD_LIMIT: Duration = Duration::from_secs(180);

/// The page lets the reader copy the number to each node.
const READ_BUMP: &str = "BUMP=$(mainstay snapshot bump-revision mainstay.db)\n";

/// The commands of the page, in their order.
struct Page {
    variables: String,
    load: String,
    check: String,
    backup: String,
    switch: String,
    /// The fields for kubeadm's ClusterConfiguration.
    configuration: String,
    way_back: String,
    /// The way back to the time of the switch.
    undo: String,
}

impl Page {
    fn read() -> Result<Page> {
        let text = paths::read("docs/kubeadm.md")?;
        let blocks = <[String; 18]>::try_from(manual::blocks(&text, "sh"));
        // The API server of the node is not a static pod, so the commands that stop and start it cannot run.
        // That includes the steps of "Restore a backup", which are the last blocks.
        let [
            _build,
            variables,
            load,
            check,
            backup,
            switch,
            _stop_api,
            is_current,
            stop,
            save,
            restore,
            _start_api,
            undo,
            ..,
        ] = blocks.map_err(|blocks| anyhow!("the page has {} blocks", blocks.len()))?;
        let configuration = manual::blocks(&text, "yaml").pop();
        Ok(Page {
            variables,
            load,
            check,
            backup,
            switch,
            configuration: configuration.context("the page has no configuration")?,
            way_back: [is_current, stop, save, READ_BUMP.to_owned(), restore].concat(),
            undo,
        })
    }
}

struct Story {
    node: Node,
    options: Options,
    page: Page,
    /// Has the archive of our image, and `bin/mainstay`.
    folder: TempDir,
    etcd_image: String,
    /// The uid and the resource version of each ConfigMap that was created.
    objects: RefCell<Vec<String>>,
}

const CASES: &[(&str, Case<Story>)] = &[
    ("kubeadm's manifest runs etcd", Story::use_etcd),
    (
        "the manifest runs with only the image changed",
        Story::switch,
    ),
    (
        "etcd is started by mistake, and kubeadm rolls back",
        Story::start_etcd_by_mistake,
    ),
    (
        "the manifest with the flags of etcd 3.5",
        Story::use_old_flags,
    ),
    (
        "kubeadm's configuration selects our image",
        Story::configure,
    ),
    ("back to etcd with all writes", Story::go_back),
    ("a second switch is undone", Story::undo_second_switch),
    ("no program of the node has exited", |story| {
        story.node.check()
    }),
];

/// Runs the cases on a new node. `server` is the program for our image. Returns true if all passed.
pub fn run(options: &Options, server: PathBuf) -> bool {
    let options = options.clone();
    let conclusion = stage::run(&[], |first| {
        let story = first.step("start the node", move |()| Story::start(options, &server));
        story.cases(CASES);
        story.finish("stop the node", |story| story.node.down());
    });
    !conclusion.has_failed()
}

impl Story {
    fn start(mut options: Options, server: &Path) -> Result<Story> {
        let (page, folder) = (Page::read()?, tempfile::tempdir()?);
        let archive = format!("{}-{OUR_VERSION}-image.tar", images::KUBEADM);
        let builds = [(image::ARCHITECTURE, server)];
        let archive = folder.path().join(archive);
        image::write_release(images::KUBEADM, OUR_VERSION, &builds, &archive)?;
        fs::create_dir(folder.path().join("bin"))?;
        let link = folder.path().join("bin/mainstay");
        std::os::unix::fs::symlink(std::path::absolute(server)?, link)?;

        // The node pulls nothing. So the real etcd gets the name of the image that kubeadm asks for.
        let mut list = Command::new(options.peers.join("kubeadm"));
        list.args(["config", "images", "list", "--kubernetes-version", VERSION]);
        let list = command::output(&mut list)?;
        let etcd_image = list.lines().find(|name| name.contains("/etcd:"));
        let etcd_image = etcd_image.context("kubeadm names no image of etcd")?;
        let etcd = image::etcd(etcd_image, &options.peers)?.write_temporary()?;
        options.images.push(etcd.to_path_buf());
        options.has_static_datastore = true;
        let mut node = Node::up(&options)?;
        node.kubectl.limit = POD_LIMIT;
        Ok(Story {
            node,
            options,
            page,
            folder,
            etcd_image: etcd_image.to_owned(),
            objects: RefCell::default(),
        })
    }

    fn use_etcd(&self) -> Result<()> {
        self.check_serves(&self.etcd_image, "--name")
    }

    fn switch(&self) -> Result<()> {
        let (page, before) = (&self.page, self.manifest()?);
        self.shell(&[&*page.load, &page.check, &page.backup, &page.switch].concat())?;
        let expected = before.replace(&self.etcd_image, &our_image());
        ensure!(self.manifest()? == expected, "more than the image differs");
        self.check_serves(&our_image(), "--name")?;
        self.shell("test -f /var/lib/etcd/member.etcd/snap/db")
            .map(drop)
    }

    /// Takes the steps of `kubeadm upgrade` when etcd does not start, with the same calls of `cp`.
    fn start_etcd_by_mistake(&self) -> Result<()> {
        let ours = self.manifest()?;
        self.shell("mkdir kubeadm-backup-etcd && cp -r /var/lib/etcd kubeadm-backup-etcd")?;
        self.replace_manifest(&ours.replace(&our_image(), &self.etcd_image))?;
        let mut grep = Command::new("grep");
        grep.args(["-rq", "member/snap.*not a directory"]);
        grep.arg(self.node.folder.join("pods"));
        process::wait_until("etcd refuses the directory", POD_LIMIT, || {
            Ok(command::run(&mut grep, "")?.success())
        })?;
        self.shell("cp -r kubeadm-backup-etcd /var/lib/etcd")?;
        self.replace_manifest(&ours)?;
        self.check_serves(&our_image(), "--name")
    }

    /// For Kubernetes 1.33 and older, kubeadm writes flags that etcd 3.7 no longer has.
    fn use_old_flags(&self) -> Result<()> {
        let manifest = self.generate(json!({"kubernetesVersion": "v1.33.0"}))?;
        let mut words = manifest.split_whitespace();
        let image = words.find(|word| word.contains("/etcd:3.5."));
        let image = image.context("the manifest is not for etcd 3.5")?;
        self.replace_manifest(&manifest.replace(image, &our_image()))?;
        self.check_serves(&our_image(), "--experimental-initial-corrupt-check")
    }

    fn configure(&self) -> Result<()> {
        let mut cluster: Value = serde_yaml::from_str(&self.page.configuration)?;
        // The tag decides the flags, not the version of Kubernetes.
        cluster["kubernetesVersion"] = json!("v1.33.0");
        self.replace_manifest(&self.generate(cluster)?)?;
        self.check_serves(&our_image(), "--feature-gates=InitialCorruptCheck")
    }

    fn go_back(&self) -> Result<()> {
        let url = format!("https://{}:2380", self.options.ip_families.node());
        let variables = format!("NAME={NAME} PEER_URL={url} MEMBERS={NAME}={url}\n");
        self.shell(&(variables + &self.page.way_back))?;
        self.check_serves(&self.etcd_image, "--name")
    }

    /// `member.etcd` of the first switch is still there, and lacks the later objects.
    fn undo_second_switch(&self) -> Result<()> {
        self.shell(&[&*self.page.switch, &self.page.undo].concat())?;
        self.check_serves(&self.etcd_image, "--name")
    }

    /// Waits until the pod with this image and flag passes its probes. The API server must then have all earlier objects in the
    /// datastore, and accept a new one.
    fn check_serves(&self, image: &str, flag: &str) -> Result<()> {
        let kubectl = &self.node.kubectl;
        let mut objects = self.objects.borrow_mut();
        let name = format!("object-{}", objects.len());
        let create = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "labels": {"story": "kubeadm"}}});
        let pod = format!("pod etcd-{NAME} --namespace=kube-system --request-timeout=5s");
        kubectl.wait_json("the probes of the pod pass", &pod, |pod| {
            let (spec, status) = (
                &pod["spec"]["containers"][0],
                &pod["status"]["containerStatuses"][0],
            );
            spec["image"] == image
                && spec["command"].to_string().contains(flag)
                && status["started"] == true
                && status["ready"] == true
        })?;
        // The third probe: the kubelet shows only its failures.
        self.shell("curl --fail --silent http://127.0.0.1:2381/livez")?;
        // An update needs the object in the datastore, whatever the API server has in its cache.
        let identity = "{.metadata.uid} {.metadata.resourceVersion}";
        let list = || {
            kubectl.field(
                "configmaps -l story=kubeadm",
                &format!("{{range .items[*]}}{identity},{{end}}"),
            )
        };
        let found = list()?;
        ensure!(
            found == objects.join(""),
            "expected {objects:?}, found {found}"
        );
        kubectl.apply(&[create])?;
        kubectl.run(&format!(
            "label configmaps -l story=kubeadm --overwrite last={name}"
        ))?;
        *objects = list()?.split_inclusive(',').map(str::to_owned).collect();
        Ok(())
    }

    fn manifest(&self) -> Result<String> {
        self.shell(&format!("cat {MANIFESTS}/etcd.yaml"))
    }

    fn replace_manifest(&self, text: &str) -> Result<()> {
        fs::write(self.folder.path().join("new.yaml"), text)?;
        let replace =
            format!("cp new.yaml {MANIFESTS}/.new && mv {MANIFESTS}/.new {MANIFESTS}/etcd.yaml");
        self.shell(&replace).map(drop)
    }

    /// The manifest that kubeadm writes for these fields of a ClusterConfiguration. The kubelet does not see it.
    fn generate(&self, cluster: Value) -> Result<String> {
        let config = self.folder.path().join("kubeadm.yaml");
        write_config(
            &config,
            &self.node.folder,
            self.options.ip_families,
            cluster,
        )?;
        self.shell(&format!(
            "unshare --mount sh -ec 'mount -t tmpfs manifests {MANIFESTS}
                kubeadm init phase etcd local --config kubeadm.yaml >&2
                cat {MANIFESTS}/etcd.yaml'"
        ))
    }

    /// Runs commands in the node's namespaces, with the page's variables.
    fn shell(&self, script: &str) -> Result<String> {
        let first = cgroup::Group::cluster()
            .first_process()?
            .context("the node has no process")?;
        let (bin, peers) = (self.folder.path().join("bin"), self.options.peers.display());
        let script = format!("cd \"$0\"\n{}{script}", self.page.variables);
        let mut shell = Command::new("nsenter");
        shell.args(["--target", &first.to_string(), "--mount", "--net", "--pid"]);
        shell.args(["timeout", SCRIPT_LIMIT, "bash", "-euc", &script]);
        shell.arg(self.folder.path()).env_clear();
        shell.env(
            "PATH",
            format!("{}:{peers}:/usr/sbin:/usr/bin:/sbin:/bin", bin.display()),
        );
        command::output(shell.env("CONTAINERD_ADDRESS", self.node.folder.containerd_socket()))
    }
}

fn our_image() -> String {
    images::local_name(images::KUBEADM, OUR_VERSION)
}
