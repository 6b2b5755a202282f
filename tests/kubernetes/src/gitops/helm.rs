//! A release of the previous chart and image, under Helm 3 and Helm 4. Flux runs Helm in the same way.

use anyhow::Result;
use xtask::conda::HELM_4;
use xtask::release::{self, PREVIOUS};

use super::argo_cd::install;
use super::with_both;
use crate::chart::terminal::Terminal;

pub fn upgrade(terminal: &Terminal) -> Result<()> {
    let older = terminal.folder.path().join("older");
    release::extract(PREVIOUS, &["charts/mainstay"], &older)?;
    let helms = [
        ("three", terminal.peers.join("helm")),
        ("four", install(HELM_4, "helm")?),
    ];
    with_both(helms, |(name, helm)| {
        let helm = format!(
            "{} upgrade --install {name} --reuse-values --wait --timeout 3m",
            helm.display()
        );
        let secrets = format!(
            "kubectl get secret {name}-mainstay-root {name}-mainstay-peer-tls -o 'jsonpath={{..data}}'"
        );
        terminal.run(&format!(
            "{helm} older/charts/mainstay --set-string image.repository=mainstay,image.tag={PREVIOUS} --set replicaCount=1
            {secrets} > {name}.secrets"
        ))?;
        terminal.connected_to(name, "etcdctl put key value")?;
        for (values, members) in [
            ("logLevel=warn", 1),
            ("image.tag=", 1),
            ("replicaCount=3", 3),
            ("replicaCount=1", 1),
            // The claims of the removed members still exist.
            ("replicaCount=3", 3),
            ("updateStrategy.type=OnDelete", 3),
        ] {
            let script = format!(
                "{helm} charts/mainstay --set {values}
                test $(etcdctl member list | grep -c ', started,') = {members}
                test $(etcdctl get key --print-value-only) = value
                {secrets} | cmp - {name}.secrets"
            );
            terminal.connected_to(name, &script)?;
        }
        Ok(())
    })
}
