//! Checks that the chart's command lines and ports match the operator.

use anyhow::{Result, bail};
use xtask::paths;

use crate::helm::Helm;
use crate::{chart, manifest};

/// Values with which the chart sets every flag that it can set.
const VALUES: &[&str] = &[
    "watchNamespaces={a}",
    "clusterDomain=k8s.example",
    "runAsUser=null",
    "imagePullSecrets:=[{\"name\":\"registry\"}]",
    "tolerations:=[{\"operator\":\"Exists\"}]",
];

/// The operator's `options.rs` has every flag that the chart sets, and the subcommand that the chart's test
/// pod runs.
pub fn check(helm: &Helm) -> Result<()> {
    let source = paths::read("operator/controller/src/process/options.rs")?;
    let objects = helm.template(VALUES)?;
    let deployment = manifest::only(&objects, "Deployment")?;
    for argument in manifest::strings(&chart::container(deployment)["args"]) {
        let flag = argument.split('=').next().unwrap_or_default();
        let name = flag.trim_start_matches("--");
        let field = format!("pub {}: ", name.replace('-', "_"));
        if !source.contains(&field) && !source.contains(&format!("long = \"{name}\"")) {
            bail!("the operator has no flag {flag}");
        }
    }
    let pod = manifest::only(&objects, "Pod")?;
    let arguments = &pod["spec"]["containers"][0]["args"];
    if arguments[0] != "check" {
        bail!("the test pod runs {arguments}, expected the subcommand check");
    }
    if !source.contains("Check(") {
        bail!("the operator has no subcommand check");
    }
    Ok(())
}

/// The probes and the Service use the port on which the operator listens.
pub fn check_ports(helm: &Helm) -> Result<()> {
    let objects = helm.template(&[])?;
    let deployment = manifest::only(&objects, "Deployment")?;
    let container = chart::container(deployment);
    let port = &container["ports"][0];
    let listen = format!("--listen=[::]:{}", port["containerPort"]);
    if !manifest::strings(&container["args"]).contains(&listen) {
        bail!("the operator does not listen on {port}");
    }
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
        if container[probe]["httpGet"]["port"] != port["name"] {
            bail!("{probe} does not use the operator's port");
        }
    }
    let service = manifest::only(&objects, "Service")?;
    let labels = &deployment["spec"]["template"]["metadata"]["labels"];
    let selector = service["spec"]["selector"].as_object();
    if !selector.is_some_and(|pairs| pairs.iter().all(|(key, value)| labels[key] == *value)) {
        bail!("the Service does not select the operator's pods");
    }
    if service["spec"]["ports"][0]["targetPort"] != port["name"] {
        bail!("the Service does not use the operator's port");
    }
    Ok(())
}
