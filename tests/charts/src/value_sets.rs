//! Renders the chart with many sets of values. For each boolean value, one set changes only that value. One set turns
//! all boolean values on, and one turns them all off. The other sets are in [`ROWS`].

use anyhow::{Result, bail, ensure};
use serde::Deserialize;
use serde_json::Value;

use crate::helm::Helm;
use crate::{chart, manifest, values};

/// Tests for the values that are not booleans. Each row has `values` to set, and a `text` that the rendered
/// objects must then contain.
const ROWS: &str = r#"
- values: [image.repository=example.com:5000/op]
  text: example.com:5000/op:0.5.0
- values: [image.tag=next]
  text: mainstay-operator:next
- values: [image.digest=sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef]
  text: mainstay-operator@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
- values: [image.pullPolicy=Never]
  text: '"imagePullPolicy":"Never"'
- values: ['imagePullSecrets:=[{"name":"registry"}]']
  text: '"imagePullSecrets":[{"name":"registry"}]'
- values: ['imagePullSecrets:=[{"name":"registry"}]']
  text: '--image-pull-secret=registry'
- values: [server.repository=example.com/server]
  text: '"value":"example.com/server"'
- values: ['watchNamespaces={team-a,team-b}']
  text: '--namespace=team-b'
- values: ['watchNamespaces={team-a}', rbac.clusterWideReads=false, rbac.aggregate=false,
    rbac.checkReferences=false, protectClusters=false, crds.install=false]
  text: '--namespace=team-a'
- values: [monitoring.podMonitor.enabled=true, monitoring.clusterLabel=mainstay_cluster]
  text: '"targetLabel":"mainstay_cluster"'
- values: [replicas=1]
  text: '"replicas":1'
- values: [concurrency=9]
  text: '--concurrency=9'
- values: [logLevel=debug]
  text: '--log-level=debug'
- values: [clusterDomain=k8s.example]
  text: '--cluster-domain=k8s.example'
- values: ['extraArgs={--identity=one}']
  text: '--identity=one'
- values: ['extraEnv:=[{"name":"HTTPS_PROXY","value":"http://proxy:3128"}]']
  text: HTTPS_PROXY
- values: [serviceAccount.name=runner]
  text: '"serviceAccountName":"runner"'
- values: [serviceAccount.create=false, serviceAccount.name=runner]
  text: '"serviceAccountName":"runner"'
- values: [serviceAccount.annotations.role=a]
  text: '"role":"a"'
- values: [runAsUser=1000680000]
  text: '"runAsGroup":1000680000'
- values: [resources.limits.memory=256Mi]
  text: 256Mi
- values: [podLabels.team=a]
  text: '"team":"a"'
- values: [commonLabels.cost=db]
  text: '"cost":"db"'
# `podLabels` override `commonLabels`.
- values: [commonLabels.team=all, podLabels.team=a]
  text: '"team":"a"'
- values: ['podSecurityContext.supplementalGroups={7}']
  text: '"supplementalGroups":[7]'
- values: [securityContext.readOnlyRootFilesystem=false]
  text: '"readOnlyRootFilesystem":false'
- values:
    - 'extraObjects:=[{"apiVersion":"v1","kind":"ConfigMap","metadata":{
      "name":"{{ .Release.Name }}-more","namespace":"{{ .Release.Namespace }}",
      "labels":{"app.kubernetes.io/name":"more","app.kubernetes.io/instance":"{{ .Release.Name }}",
      "app.kubernetes.io/managed-by":"Helm"}}}]'
  text: mainstay-operator-more
- values: [podAnnotations.note=b]
  text: '"note":"b"'
- values: [priorityClassName=system-cluster-critical]
  text: system-cluster-critical
- values: [nodeSelector.disk=ssd]
  text: '"disk":"ssd"'
- values: ['tolerations:=[{"key":"dedicated","operator":"Exists","effect":"NoSchedule"}]']
  text: '"dedicated"'
# The value of this flag is JSON, so its quotes are escaped in the rendered objects.
- values: ['tolerations:=[{"operator":"Exists"}]']
  text: '--job-toleration={\"operator\":\"Exists\"}'
- values: ['affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms:=[{"matchExpressions":[{"key":"zone","operator":"Exists"}]}]']
  text: nodeSelectorTerms
- values: ['topologySpreadConstraints:=[{"maxSkew":1,"topologyKey":"zone","whenUnsatisfiable":"ScheduleAnyway","labelSelector":{}}]']
  text: topologySpreadConstraints
- values: [podDisruptionBudget.enabled=true, podDisruptionBudget.maxUnavailable=2]
  text: '"maxUnavailable":2'
- values: [service.port=9090]
  text: svc:9090/readyz
- values: [service.annotations.note=c]
  text: '"note":"c"'
- values: [networkPolicy.enabled=true, 'networkPolicy.metricsFrom:=[{"podSelector":{"matchLabels":{"app":"prometheus"}}}]']
  text: '"app":"prometheus"'
- values: [networkPolicy.enabled=true, 'networkPolicy.apiServerPorts={16443}']
  text: '16443'
- values: [networkPolicy.enabled=true, 'networkPolicy.extraEgress:=[{"ports":[{"port":9000,"protocol":"TCP"}]}]']
  text: '9000'
- values: [monitoring.serviceMonitor.enabled=true, monitoring.serviceMonitor.interval=1m30s]
  text: 1m30s
- values: [monitoring.serviceMonitor.enabled=true, monitoring.serviceMonitor.labels.release=p]
  text: '"release":"p"'
- values: [monitoring.podMonitor.enabled=true, monitoring.podMonitor.interval=10s]
  text: '"interval":"10s"'
- values: [monitoring.podMonitor.enabled=true, monitoring.podMonitor.labels.release=p]
  text: '"release":"p"'
- values: [monitoring.podMonitor.enabled=true, 'watchNamespaces={team-a}']
  text: '"matchNames":["team-a"]'
- values: [monitoring.rules.enabled=true, monitoring.rules.labels.release=p]
  text: '"release":"p"'
- values: [monitoring.rules.enabled=true, monitoring.rules.runbook=https://wiki.example/mainstay]
  text: https://wiki.example/mainstay#mainstaynoleader
- values: [monitoring.dashboard.enabled=true, monitoring.dashboard.labels.side=car]
  text: '"side":"car"'
- values: [monitoring.dashboard.enabled=true, monitoring.dashboard.annotations.folder=M]
  text: '"folder":"M"'
"#;

#[derive(Deserialize)]
struct Row {
    values: Vec<String>,
    text: String,
}

fn rows() -> Result<Vec<Row>> {
    Ok(serde_yaml::from_str(ROWS)?)
}

/// All sets of values.
pub fn all(helm: &Helm) -> Result<Vec<Vec<String>>> {
    let switches = values::switches(helm)?;
    let flip_one = |(path, default): &(String, bool)| vec![format!("{path}={}", !default)];
    let mut sets: Vec<Vec<String>> = vec![Vec::new()];
    sets.extend(switches.iter().map(flip_one));
    sets.extend([true, false].map(|value| set_all(&switches, value)));
    sets.extend(rows()?.into_iter().map(|row| row.values));
    Ok(sets)
}

/// The values in the form that [`Helm::template`] needs.
pub fn as_strs(set: &[String]) -> Vec<&str> {
    set.iter().map(String::as_str).collect()
}

/// Sets all boolean values of the chart to `value`.
fn set_all(switches: &[(String, bool)], value: bool) -> Vec<String> {
    let values = switches.iter().map(|(path, _)| format!("{path}={value}"));
    values.collect()
}

/// With each set of values, the rendered objects are valid. Changing any boolean value changes the objects.
/// Each row of [`ROWS`] adds the expected text.
pub fn check(helm: &Helm) -> Result<()> {
    let default_objects = helm.template(&[])?;
    for value in [true, false] {
        helm.lint(&as_strs(&set_all(&values::switches(helm)?, value)))?;
    }
    let rows = rows()?;
    for set in all(helm)? {
        let objects = helm.template(&as_strs(&set))?;
        chart::check_objects(&objects)?;
        if !set.is_empty() && objects == default_objects {
            bail!("{set:?} has no effect");
        }
        let rendered = Value::Array(objects).to_string();
        for Row { text, .. } in rows.iter().filter(|row| row.values == set) {
            if !rendered.contains(text) {
                bail!("{set:?}: the rendered objects do not contain {text}");
            }
        }
    }
    Ok(())
}

/// By default the chart sets a user id for its pods. There are two exceptions: on OpenShift, which assigns user
/// ids itself, and with `runAsUser=null`.
pub fn check_users(helm: &Helm) -> Result<()> {
    let sets_user = |objects: &[Value]| {
        // Skip the CRDs, because their schemas also contain the field names below.
        let objects = objects.iter();
        let objects = objects.filter(|object| object["kind"] != "CustomResourceDefinition");
        let text = objects.map(Value::to_string).collect::<String>();
        ["\"runAsUser\"", "\"runAsGroup\"", "\"fsGroup\""]
            .iter()
            .any(|field| text.contains(field))
    };
    if !sets_user(&helm.template(&[])?) {
        bail!("the operator's pods do not set a user");
    }
    if sets_user(&helm.template_for(&["security.openshift.io/v1"], &[])?) {
        bail!("the operator's pods set a user on OpenShift");
    }
    if sets_user(&helm.template(&["runAsUser=null"])?) {
        bail!("the operator's pods set a user despite runAsUser=null");
    }
    Ok(())
}

/// The chart contains no IPv4 address and no fixed IP family.
pub fn check_without_ipv4(helm: &Helm) -> Result<()> {
    let text = Value::from(helm.template(&[])?).to_string();
    for word in ["0.0.0.0", "127.0.0.1", "ipFamilies"] {
        if text.contains(word) {
            bail!("the chart contains {word}, which does not work on a cluster with only IPv6");
        }
    }
    Ok(())
}

/// Without the Prometheus operator, the chart renders no ServiceMonitor, PodMonitor or
/// PrometheusRule. It still renders all other objects.
pub fn check_without_monitoring(helm: &Helm) -> Result<()> {
    let monitoring = [
        "monitoring.serviceMonitor.enabled=true",
        "monitoring.podMonitor.enabled=true",
        "monitoring.rules.enabled=true",
    ];
    if helm.template_for(&[], &monitoring)? != helm.template(&[])? {
        bail!(
            "without the Prometheus operator, the chart renders monitoring objects or omits other objects"
        );
    }
    let objects = helm.template(&monitoring)?;
    for kind in ["ServiceMonitor", "PodMonitor", "PrometheusRule"] {
        manifest::only(&objects, kind)?;
    }
    Ok(())
}

/// The operator has a standby in another zone, also if the values add their own rules. No default rule excludes a single node.
pub fn check_placement(helm: &Helm) -> Result<()> {
    let own_rules = [
        r#"affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution:=[{"weight":1,"preference":{}}]"#,
        r#"tolerations:=[{"operator":"Exists"}]"#,
    ];
    for (values, own_tolerations) in [(&[][..], 0), (&own_rules, 1)] {
        let objects = helm.template(values)?;
        let spec = &manifest::only(&objects, "Deployment")?["spec"];
        ensure!(spec["replicas"] == 2, "there is no standby");
        let pod = &spec["template"]["spec"];
        let apart = &pod["affinity"]["podAntiAffinity"];
        let terms = manifest::list(apart, "preferredDuringSchedulingIgnoredDuringExecution")?;
        let keys = Vec::from_iter(terms.iter().map(|it| &it["podAffinityTerm"]["topologyKey"]));
        let expected = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"];
        ensure!(keys == expected, "{apart}");
        let tolerations = manifest::list(pod, "tolerations")?;
        let seconds = Vec::from_iter(
            tolerations
                .iter()
                .map(|it| it["tolerationSeconds"].as_u64()),
        );
        ensure!(
            seconds.get(own_tolerations..) == Some(&[Some(5), Some(5)]),
            "{seconds:?}"
        );
        let has_budget = objects.iter().any(|it| it["kind"] == "PodDisruptionBudget");
        let has_requirement =
            pod.to_string().contains("requiredDuring") || pod.to_string().contains("DoNotSchedule");
        ensure!(!has_budget && !has_requirement, "a single node is excluded");
    }
    Ok(())
}
