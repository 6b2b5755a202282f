//! Releases of earlier charts and images, under Helm 3 and Helm 4. Flux runs Helm in the same way.

use anyhow::Result;
use mainstay_intent::reason::OLDER_MEMBER;
use xtask::conda::HELM_4;
use xtask::release::{self, BEFORE_PREVIOUS, PREVIOUS};

use super::argo_cd::install;
use super::with_both;
use crate::chart::terminal::Terminal;

/// Installs the chart and the image of `commit` with each Helm, without TLS for clients.
/// Then `case` gets the name of the release and the path of Helm.
fn with_both_helms(
    terminal: &Terminal,
    (commit, members): (&str, u32),
    case: impl Fn(&str, &str) -> Result<()> + Sync,
) -> Result<()> {
    let folder = terminal.folder.path().join(commit);
    release::extract(commit, &["charts/mainstay"], &folder)?;
    let helms = [
        ("three", terminal.peers.join("helm")),
        ("four", install(HELM_4, "helm")?),
    ];
    with_both(helms, |(name, helm)| {
        let (name, helm) = (format!("{name}-{commit}"), helm.display().to_string());
        terminal.run(&format!(
            "{helm} install {name} {commit}/charts/mainstay --wait --timeout 3m --set replicaCount={members} \
                --set tls.client.enabled=false \
                --set-string image.repository=mainstay,image.tag={commit}"
        ))?;
        terminal.connected_without_tls(&name, "etcdctl put key value")?;
        case(&name, &helm)?;
        terminal.run(&format!("{helm} uninstall {name}")).map(drop)
    })
}

/// Commands that check the number of members and the key.
fn expect_cluster(members: u32, value: &str) -> String {
    format!(
        "test $(etcdctl member list | grep -c ', started,') = {members}
        test $(etcdctl get key --print-value-only) = {value}"
    )
}

pub fn upgrade(terminal: &Terminal) -> Result<()> {
    with_both_helms(terminal, (PREVIOUS, 1), |name, helm| {
        let secrets = format!(
            "kubectl get secret {name}-mainstay-root {name}-mainstay-peer-tls -o 'jsonpath={{..data}}'"
        );
        terminal.run(&format!("{secrets} > {name}.secrets"))?;
        let set = |values| format!("upgrade {name} charts/mainstay --reuse-values --set {values}");
        for (command, members) in [
            // Without the old values, only the chart knows that the clients use http.
            (
                format!(
                    "upgrade {name} charts/mainstay --set replicaCount=1 --set-string image.repository=mainstay,image.tag={PREVIOUS}"
                ),
                1,
            ),
            (set("logLevel=warn"), 1),
            (set("image.tag="), 1),
            (set("replicaCount=3"), 3),
            (set("replicaCount=1"), 1),
            // The claims of the removed members still exist.
            (set("replicaCount=3"), 3),
            (set("updateStrategy.type=OnDelete"), 3),
            (format!("rollback {name} 1"), 1),
        ] {
            let script = format!(
                "{helm} {command} --wait --timeout 3m
                {}
                {secrets} | cmp - {name}.secrets",
                expect_cluster(members, "value")
            );
            terminal.connected_without_tls(name, &script)?;
        }
        expect_pods(terminal, name, PREVIOUS, 1)
    })
}

/// The first new member reports the older ones. A rollback and a full stop both end that.
pub fn stop_fully(terminal: &Terminal) -> Result<()> {
    with_both_helms(terminal, (BEFORE_PREVIOUS, 3), |name, helm| {
        let set = format!("statefulset {name}-mainstay");
        let upgrade =
            format!("{helm} upgrade {name} charts/mainstay --reuse-values --set image.tag=");
        // It follows the advice in the notes. The new member lacks the last write.
        let get_stuck = |value: &str| {
            let script = format!(
                "logs=$({upgrade} | grep 'kubectl logs .* --container mainstay')
                until [[ $($logs) = *'{OLDER_MEMBER}'* ]]; do sleep 1; done
                etcdctl put key {value}"
            );
            terminal.connected_without_tls(name, &script)?;
            terminal
                .expect_refusal(&format!("{upgrade} --wait --timeout 20s"), "UPGRADE FAILED")?;
            expect_pods(terminal, name, BEFORE_PREVIOUS, 2)
        };
        let finish = |commands: &str, value: &str| {
            let check = expect_cluster(3, value);
            let script =
                format!("{commands} --wait --timeout 3m\nkubectl rollout status {set}\n{check}");
            terminal.connected_without_tls(name, &script)
        };
        get_stuck("second")?;
        finish(&format!("{helm} rollback {name} 1"), "second")?;
        expect_pods(terminal, name, BEFORE_PREVIOUS, 3)?;
        get_stuck("third")?;
        let stop = format!("kubectl delete {set} --cascade=foreground");
        finish(&format!("{stop}\n{upgrade} --wait-for-jobs"), "third")?;
        expect_pods(terminal, name, env!("CARGO_PKG_VERSION"), 3)
    })
}

/// Exactly `count` members must have the image with this tag.
fn expect_pods(terminal: &Terminal, release: &str, tag: &str, count: usize) -> Result<()> {
    let pods =
        format!("pods -l app.kubernetes.io/instance={release},app.kubernetes.io/component=member");
    let path = "{.items[*].spec.containers[0].image}";
    let has_count = |images: &str| images.matches(&format!(":{tag}")).count() == count;
    let kubectl = &terminal.cluster.kubectl;
    kubectl.wait_field(&pods, path, has_count).map(drop)
}
