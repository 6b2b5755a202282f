//! Stored objects look as kubectl shows them, and a deleted namespace comes back.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use mainstay_harness::background::Background;
use serde_json::{Value, json};

use super::{documents, expect_error, program};
use crate::clients::apiserver::control_plane::ControlPlane;
use crate::clients::apiserver::kubectl::kubectl;
use crate::operations::archive::fixture::Fixture;
use crate::operations::snapshot::Product;
use crate::support::command::output;
use crate::support::options::Options;

const OBJECTS: &str = include_str!("objects.yaml");

pub async fn run(options: &Options) -> Result<()> {
    let fixture = Fixture::start(options, Product::Mainstay, 1).await?;
    let plane = ControlPlane::start(options, &fixture.cluster).await?;
    let _archiver = fixture.archiver().await?;
    let mainstay = |line: &str| program(options, &fixture.cluster, line);
    kubectl(&plane, "apply -f -", OBJECTS).await?;
    let resources = kubectl(&plane, "api-resources --verbs=watch -o name", "").await?;
    let resources = Vec::from_iter(
        resources
            .lines()
            .filter(|name| *name != "events.events.k8s.io"),
    )
    .join(",");
    let served: Value = serde_json::from_str(
        &kubectl(
            &plane,
            &format!("get {resources} -A --show-managed-fields -o json"),
            "",
        )
        .await?,
    )?;
    let served = served["items"].as_array().context("no items")?;
    let stored = documents(mainstay(
        "history / --prefix --limit 100000 --show-secrets -o json",
    ))
    .await?;
    let mut differences = Vec::new();
    for object in served {
        let same = stored.iter().find(|it| {
            it["object"]["metadata"]["resourceVersion"] == object["metadata"]["resourceVersion"]
        });
        compare(
            &object["kind"].to_string(),
            &same.context("not stored")?["object"],
            object,
            &mut differences,
        );
    }
    // The server adds these when it reads.
    differences.retain(|it| it != "\"Job\"/metadata/labels: missing");
    println!("compared {} objects", served.len());
    ensure!(
        served.len() > 50 && differences.is_empty(),
        "{differences:#?}"
    );
    let hidden = output(&mut mainstay("get /registry/secrets/ --prefix")).await?;
    ensure!(
        hidden.contains("token") && !hidden.contains("hunter2") && !hidden.contains("aHVudGVyMg"),
        "{hidden}"
    );

    let mut manager = std::process::Command::new(options.program("kube-controller-manager")?);
    manager.args([
        "--controllers=namespace,garbagecollector,deployment,serviceaccount",
        "--leader-elect=false",
        "--secure-port=0",
        "--kubeconfig",
    ]);
    let _manager = Background::start(
        manager.arg(&plane.server.kubeconfig),
        &fixture.cluster.dir().join("manager.log"),
    )?;
    let content = async || {
        kubectl(&plane, "get deployment/web configmap/prices secret/login -o jsonpath={.items[*].spec}{.items[*].data}", "").await
    };
    let before = content().await?;
    kubectl(&plane, "delete namespace wire", "").await?;
    let versions = documents(mainstay("history /registry/namespaces/wire -o json")).await?;
    // At this revision the deletion has already begun.
    let revision = versions[1]["revision"].as_i64().context("no revision")?;
    fixture
        .wait_output(&["history", "/registry/namespaces/wire"], "delete")
        .await?;
    let get = format!(
        "get /registry/ --prefix --namespace wire --revision {revision} --manifest --archive {}",
        fixture.path("").display()
    );
    expect_error(mainstay(&get), "--show-secrets").await?;
    kubectl(
        &plane,
        "create -f -",
        &output(mainstay(&get).arg("--show-secrets")).await?,
    )
    .await?;
    // When this namespace is gone, the controllers have had time for the other one.
    kubectl(&plane, "create namespace later", "").await?;
    kubectl(&plane, "delete namespace later", "").await?;
    ensure!(content().await? == before);
    Ok(())
}

fn compare(path: &str, found: &Value, expected: &Value, differences: &mut Vec<String>) {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) => {
            differences.extend(
                expected
                    .keys()
                    .filter(|name| !found.contains_key(*name))
                    .map(|name| format!("{path}/{name}: missing")),
            );
            for (name, value) in found {
                compare(
                    &format!("{path}/{name}"),
                    value,
                    expected.get(name).unwrap_or(&json!("nothing")),
                    differences,
                );
            }
        }
        (Value::Array(found), Value::Array(expected)) if found.len() == expected.len() => {
            found
                .iter()
                .zip(expected)
                .for_each(|(found, expected)| compare(path, found, expected, differences));
        }
        _ => differences
            .extend((found != expected).then(|| format!("{path}: {found} instead of {expected}"))),
    }
}

/// Kubernetes has one sample of each kind, in which each field is set.
pub async fn samples(_: &Options) -> Result<()> {
    let mut differences = Vec::new();
    let mut count = 0;
    for entry in fs::read_dir(xtask::go::of_newest_kubernetes("k8s.io/api")?.join("testdata/HEAD"))?
    {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == "pb") {
            let expected: Value = serde_json::from_slice(&fs::read(path.with_extension("json"))?)?;
            // Options and lists are never stored.
            if expected["metadata"]["name"].is_string() {
                let object =
                    mainstay_values::kubernetes::decode(&fs::read(&path)?).context("no object")?;
                compare(
                    &expected["kind"].to_string(),
                    &object.json,
                    &expected,
                    &mut differences,
                );
                differences.extend(object.problems);
                count += 1;
            }
        }
    }
    println!("compared {count} kinds");
    ensure!(count > 100 && differences.is_empty(), "{differences:#?}");
    Ok(())
}
