//! Tests of the Dockerfiles: each image is based on the empty image `scratch`, and runs its program as the user that
//! the chart sets.

use anyhow::{Context, Result, bail};
use xtask::paths;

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
        let user = format!("USER {user}:{user}\n");
        let program = format!("/usr/local/bin/{program}");
        let wanted = [
            "scratch\n",
            "COPY deploy/image/passwd deploy/image/group /etc/\n",
            "/etc/ssl/certs/ca-certificates.crt\n",
            &format!(" {program}\n"),
            &user,
            &format!("ENTRYPOINT [\"{program}\"]\n"),
        ];
        for line in wanted {
            if !last_stage.contains(line) {
                bail!("the last stage of {name} lacks {:?}", line.trim());
            }
        }
        if last_stage.contains("RUN ") || !last_stage.starts_with("scratch\n") {
            bail!("the last stage of {name} must start FROM scratch and have no RUN");
        }
    }
    Ok(())
}
