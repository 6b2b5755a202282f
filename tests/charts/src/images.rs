//! Tests of the Dockerfiles: each image is based on the empty image `scratch`, and runs its program as the user that
//! the chart sets.

use anyhow::{Context, Result, bail};
use xtask::{images, paths};

use crate::helm::Helm;
use crate::{chart, manifest};

pub fn check(helm: &Helm) -> Result<()> {
    let passwd = paths::read("deploy/image/passwd")?;
    let group = paths::read("deploy/image/group")?;
    let objects = helm.template(&[])?;
    let deployment = manifest::only(&objects, "Deployment")?;
    let security = &deployment["spec"]["template"]["spec"]["securityContext"];
    let user = security["runAsUser"]
        .as_u64()
        .context("the chart does not set runAsUser")?;
    if !passwd.contains(&format!(":x:{user}:{user}:")) || !group.contains(&format!(":x:{user}:")) {
        bail!("user {user} of the chart is not in deploy/image/passwd and group");
    }
    if chart::container(deployment)["command"].is_array() {
        bail!("the chart overrides the entry point of the image");
    }
    for program in ["mainstay", "mainstay-operator"] {
        let name = format!("{program}.Dockerfile");
        let text = paths::read(&format!("deploy/image/{name}"))?;
        let last_stage = text.rsplit("\nFROM ").next().unwrap_or_default();
        if !last_stage.starts_with("scratch ")
            || !last_stage.contains(&format!("USER {user}:{user}\n"))
        {
            bail!(
                "the last stage of {name} must start FROM scratch, and have the user of the chart"
            );
        }
    }
    check_kubeadm_stage()
}

/// The stage for kubeadm imports the data as root, and the manual has the name of that image.
fn check_kubeadm_stage() -> Result<()> {
    let name = images::local_name(images::KUBEADM, env!("CARGO_PKG_VERSION"));
    let text = paths::read("deploy/image/mainstay.Dockerfile")?;
    let mut stages = text.split("\nFROM ");
    let stage = stages.find(|stage| stage.starts_with("scratch AS kubeadm\n"));
    let stage = stage.context("there is no stage kubeadm")?;
    for (text, wanted) in [
        (&*text, &*name),
        (stage, "USER 0:0\n"),
        (stage, "ENV ETCD_IMPORT_ETCD_DATA=true\n"),
        (&paths::read("docs/kubeadm.md")?, &name),
    ] {
        if !text.contains(wanted) {
            bail!("the Dockerfile or the page for kubeadm lacks {wanted:?}");
        }
    }
    Ok(())
}
