//! Uploads the images, and charts that name them. skopeo and helm use the credentials of `docker login`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use mainstay_harness::command;
use xtask::{images, paths, peers, tasks};

use super::{VERSION, image_path, write_checksums};
use crate::image;

/// Each folder in `charts`, with the images of its values `repository` in their order.
const CHARTS: [(&str, &[&str]); 2] = [
    ("mainstay", &["mainstay"]),
    ("mainstay-operator", &["mainstay-operator", "mainstay"]),
];
const NO_REPOSITORY: &str = " repository: \"\"";
/// What the registry has, in the format of `sha256sum`. The workflow signs each line.
const DIGESTS: &str = "DIGESTS";

fn helm() -> Result<Command> {
    Ok(Command::new(peers::ensure(&["helm"])?.join("helm")))
}

pub fn pack_charts(release: &Path, registry: Option<&str>) -> Result<()> {
    for (chart, images) in CHARTS {
        let copy = release.join(chart);
        let source = paths::checkout()?.join("charts").join(chart);
        tasks::run_command(Command::new("cp").arg("-rLT").arg(source).arg(&copy))?;
        if let Some(registry) = registry {
            fs::create_dir_all(copy.join("files"))?;
            fs::write(copy.join("files/repository"), format!("{registry}/{chart}"))?;
            let values = copy.join("values.yaml");
            fs::write(
                &values,
                with_images(fs::read_to_string(&values)?, registry, images)?,
            )?;
        }
        tasks::run_command(
            helm()?
                .arg("package")
                .arg(&copy)
                .arg("--destination")
                .arg(release),
        )?;
        fs::remove_dir_all(copy)?;
    }
    Ok(())
}

/// Edits the text, so that the comments stay.
fn with_images(values: String, registry: &str, images: &[&str]) -> Result<String> {
    ensure!(
        values.matches(NO_REPOSITORY).count() == images.len(),
        "values.yaml has other images than {images:?}"
    );
    Ok(images.iter().fold(values, |values, image| {
        values.replacen(
            NO_REPOSITORY,
            &format!(" repository: \"{registry}/{image}\""),
            1,
        )
    }))
}

pub fn push(release: &Path, registry: &str) -> Result<()> {
    let file = release.join(DIGESTS);
    let mut digests = String::new();
    for name in image::ALL {
        let archive = format!("oci-archive:{}", image_path(release, name).display());
        let target = format!("{registry}/{}", images::reference(name, VERSION));
        let mut skopeo = Command::new("skopeo");
        // `--all`: every architecture, not only that of this machine.
        skopeo.args(["copy", "--all", "--digestfile"]).arg(&file);
        tasks::run_command(skopeo.arg(archive).arg(format!("docker://{target}")))?;
        let (repository, _) = target.rsplit_once(':').context("the image has no tag")?;
        digests += &digest_line(&fs::read_to_string(&file)?, repository)?;
    }
    pack_charts(release, Some(registry))?;
    for (name, _) in CHARTS {
        let chart = release.join(format!("{name}-{VERSION}.tgz"));
        let pushed = command::run(
            helm()?
                .arg("push")
                .arg(chart)
                .arg(format!("oci://{registry}/charts")),
            "",
        )?;
        ensure!(
            pushed.success(),
            "cannot push the chart {name}: {}",
            pushed.stderr
        );
        digests += &digest_line(
            &(pushed.stdout + &pushed.stderr),
            &format!("{registry}/charts/{name}"),
        )?;
    }
    print!("{digests}");
    fs::write(file, digests)?;
    write_checksums(release)
}

fn digest_line(output: &str, repository: &str) -> Result<String> {
    let digest = output
        .split_whitespace()
        .find_map(|word| word.strip_prefix("sha256:"));
    let digest = digest.with_context(|| format!("no digest of {repository} in {output:?}"))?;
    Ok(format!("{digest}  {repository}\n"))
}

#[test]
fn each_released_chart_names_its_own_image_first() {
    for (chart, images) in CHARTS {
        let values = paths::read(&format!("charts/{chart}/values.yaml")).unwrap();
        let values = with_images(values, "r", images).unwrap();
        let (_, section) = values.split_once("\nimage:\n").unwrap();
        let (_, repository) = section.split_once(" repository: ").unwrap();
        assert!(repository.starts_with(&format!("\"r/{chart}\"\n")));
    }
}
