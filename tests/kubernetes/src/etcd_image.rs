//! Runs the replacement for etcd's image as other products run etcd (`docs/etcd-image.md`).

mod definition;
mod exchange;

use std::path::Path;

use anyhow::{Result, ensure};
use mainstay_harness::stage;
use serde_json::{Value, json};
use xtask::images;

use self::definition::{Definition, Installation};
use crate::image;
use crate::kubectl::Kubectl;
use crate::node::{Node, Options};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const ETCD_IMAGE: &str = "mainstay.invalid/etcd:1";

fn our_image() -> String {
    images::local_name(images::KUBEADM, VERSION)
}

/// Runs the cases on a new node. `server` is the program for our image. Returns true if all passed. `only` is for [`stage::run`].
pub fn run(options: &Options, server: &Path, only: &[String]) -> Result<bool> {
    let archives = [
        image::program(images::KUBEADM, VERSION, server)?.write_temporary()?,
        image::etcd(ETCD_IMAGE, &options.peers)?.write_temporary()?,
    ];
    let mut options = options.clone();
    options
        .images
        .extend(archives.iter().map(|path| path.to_path_buf()));
    let (products, etcdctl) = (Definition::of_products()?, options.peers.join("etcdctl"));
    let conclusion = stage::run(only, |first| {
        let node = first.step("start the node", move |()| Node::up(&options));
        node.case(
            "each program works as the command and as the first argument",
            |node| programs(&node.kubectl),
        );
        for product in products {
            let name = format!("the definition of {}", product.name);
            node.case(&name, move |node| run_product(&node.kubectl, &product));
        }
        node.case("a relative data directory of an earlier release", |node| {
            earlier_directory(&node.kubectl)
        });
        node.case("the volume of Bitnami's image is not ignored", |node| {
            bitnami(&node.kubectl)
        });
        node.case(
            "a StatefulSet is rolled back and then exchanged under writes",
            move |node| exchange::run(&node.kubectl, &etcdctl),
        );
        node.step("no program of the node has exited", |node| node.check());
        node.finish("stop the node", Node::down);
    });
    Ok(!conclusion.has_failed())
}

/// One installation is new, and the other begins with etcd. Both keep their key when they restart with our image.
fn run_product(kubectl: &Kubectl, product: &Definition) -> Result<()> {
    let installations = [
        product.install(kubectl, "new", &our_image())?,
        product.install(kubectl, "old", ETCD_IMAGE)?,
    ];
    restart_with_key(&installations)?;
    installations.iter().try_for_each(Installation::delete)
}

fn restart_with_key(installations: &[Installation]) -> Result<()> {
    for installation in installations {
        installation.wait_ready()?;
        installation.etcdctl("put key kept")?;
        installation.restart_with(&our_image())?;
    }
    for installation in installations {
        installation.wait_ready()?;
        let value = installation.etcdctl("get key --print-value-only")?;
        ensure!(value.trim() == "kept", "the key has the value {value:?}");
    }
    Ok(())
}

fn programs(kubectl: &Kubectl) -> Result<()> {
    let calls = [
        ("etcd", "--version", "Mainstay"),
        ("/usr/local/bin/etcd", "--version", "Mainstay"),
        ("etcdctl", "version", "etcdctl version"),
        ("/usr/local/bin/etcdutl", "version", "etcdutl version"),
    ];
    let forms = calls
        .iter()
        .flat_map(|call| ["command", "args"].map(|field| (field, call)));
    let (mut containers, mut expected) = (Vec::new(), Vec::new());
    for (number, (field, (program, argument, text))) in forms.enumerate() {
        let name = format!("call-{number}");
        containers.push(json!({"name": name, "image": our_image(), field: [program, argument]}));
        expected.push((name, *text));
    }
    let spec = json!({"containers": containers, "restartPolicy": "Never"});
    kubectl.apply(&[
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "programs"}, "spec": spec}),
    ])?;
    kubectl.wait_field("pod programs", "{.status.phase}", |phase| {
        phase == "Succeeded"
    })?;
    for (name, text) in expected {
        let output = kubectl.output(&format!("logs programs --container={name}"))?;
        ensure!(output.contains(text), "{name} has printed {output:?}");
    }
    Ok(())
}

/// The image had the working directory `/`, and was started with flags only. The last two definitions are for etcd's image.
fn earlier_directory(kubectl: &Kubectl) -> Result<()> {
    let definitions = [
        ("/data", json!({"args": ["--data-dir=data/etcd"]})),
        (
            "/data",
            json!({"args": ["--data-dir=data/etcd"], "workingDir": "/"}),
        ),
        (
            "/var/lib/etcd",
            json!({"args": ["--data-dir=var/lib/etcd/data"], "workingDir": "/"}),
        ),
        (
            "/var/lib/etcd",
            json!({"args": ["--data-dir=data", "--name=dev"]}),
        ),
        (
            "/var/lib/etcd",
            json!({"args": ["--data-dir=/var/lib/etcd/data", "--wal-dir=./wal"]}),
        ),
    ];
    let mut installations = Vec::new();
    for (number, (volume, container)) in definitions.into_iter().enumerate() {
        let definition = Definition::new("relative", volume, container);
        installations.push(definition.install(kubectl, &number.to_string(), &our_image())?);
    }
    restart_with_key(&installations)?;
    installations.iter().try_for_each(Installation::delete)
}

/// This is the Compose file of APISIX.
fn bitnami(kubectl: &Kubectl) -> Result<()> {
    let mut variables = vec![
        json!({"name": "ALLOW_NONE_AUTHENTICATION", "value": "yes"}),
        json!({"name": "ETCD_ENABLE_V2", "value": "true"}),
        json!({"name": "ETCD_LISTEN_CLIENT_URLS", "value": "http://0.0.0.0:2379"}),
        json!({"name": "ETCD_ADVERTISE_CLIENT_URLS", "value": "http://etcd:2379"}),
    ];
    let install = |suffix: &str, variables: &[Value]| {
        Definition::new("apisix", "/bitnami/etcd", json!({"env": variables})).install(
            kubectl,
            suffix,
            &our_image(),
        )
    };
    let variable = |name: &str, value: &str| json!({"name": name, "value": value});
    let data_dir = variable("ETCD_DATA_DIR", "/bitnami/etcd/data");
    for (suffix, added, text) in [
        ("unset", vec![], "has no data"),
        (
            "password",
            vec![data_dir.clone(), variable("ETCD_ROOT_PASSWORD", "secret")],
            "open to everybody",
        ),
    ] {
        let refused = install(suffix, &[variables.clone(), added].concat())?;
        let names_guide = |log: &str| log.contains(text) && log.contains("docs/etcd-image.md");
        refused
            .kubectl
            .wait_until("the member refuses to start", "logs etcd-0", names_guide)?;
        refused.delete()?;
    }
    variables.push(data_dir);
    let corrected = [install("corrected", &variables)?];
    restart_with_key(&corrected)?;
    corrected.iter().try_for_each(Installation::delete)
}
