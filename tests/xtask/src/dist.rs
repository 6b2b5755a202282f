//! `cargo xtask dist`: builds and publishes a release.
//!
//! `build` compiles the programs for one architecture. `pack` makes images, archives, Debian packages and checksums of everything that
//! was built. `push` uploads the images and the charts to a registry. `.github/workflows/release.yml` runs all three.

mod pgo;
mod publish;
mod sbom;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use clap::Subcommand;
use mainstay_harness::command;
use xtask::{images, paths, server, setup, tasks, tools};

use crate::{deb, image};

pub const LOCAL_ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") {
    "arm64"
} else {
    "amd64"
};

/// OCI architecture, Rust target, and the prefix of Debian's cross compiler.
const ARCHITECTURES: &[(&str, &str, &str)] = &[
    ("amd64", "x86_64-unknown-linux-gnu", "x86_64-linux-gnu"),
    ("arm64", "aarch64-unknown-linux-gnu", "aarch64-linux-gnu"),
];

/// A program, and the package that contains it.
type Program = (&'static str, &'static str);

const SERVER: Program = ("mainstay", "mainstay-server");
const PROGRAMS: [Program; 3] = [
    SERVER,
    ("mainstay-operator", "mainstay-operator"),
    ("kubectl-mainstay", "kubectl-mainstay"),
];

/// Programs that are released as archives.
const ARCHIVES: &[&str] = &["mainstay", "kubectl-mainstay"];

const SUMS: &str = "SHA256SUMS";
/// The version of the workspace, which every crate has.
const VERSION: &str = env!("CARGO_PKG_VERSION");

#[derive(Clone, Copy, clap::Args)]
pub struct Optimisation {
    /// Compile the server once, without profile-guided optimisation
    #[arg(long)]
    no_pgo: bool,
}

impl Optimisation {
    pub const PLAIN: Optimisation = Optimisation { no_pgo: true };
}

#[derive(Subcommand)]
pub enum Task {
    /// Compile the programs for one architecture
    Build {
        #[arg(value_parser = ["amd64", "arm64"])]
        architecture: String,
        /// Only these programs
        programs: Vec<String>,
        #[command(flatten)]
        optimisation: Optimisation,
    },
    /// Make images, archives, Debian packages and checksums of everything that was built
    Pack {
        /// The Git tag of the release; the command fails if it does not match the version in Cargo.toml
        tag: Option<String>,
    },
    /// Compile the server for this machine, and make its archive and its Debian package
    Server(Optimisation),
    /// Upload the images and the charts
    Push { registry: String },
}

pub fn run(task: &Task) -> Result<()> {
    match task {
        Task::Build {
            architecture,
            programs,
            optimisation,
        } => build(architecture, programs, *optimisation),
        Task::Pack { tag: Some(tag) } if *tag != format!("v{VERSION}") => {
            bail!("the tag {tag} does not match the version in Cargo.toml; expected v{VERSION}")
        }
        Task::Pack { .. } => pack(),
        Task::Server(optimisation) => {
            build(LOCAL_ARCHITECTURE, &["mainstay".to_owned()], *optimisation)?;
            let (folder, architecture) = (folder()?, LOCAL_ARCHITECTURE);
            let program = folder.join(architecture).join("mainstay");
            let archive = pack_archive(&program, "mainstay", architecture, &folder)?;
            let package = deb::pack(&program, architecture, &program, &folder)?;
            println!("{}\n{}", archive.display(), package.display());
            Ok(())
        }
        Task::Push { registry } => {
            publish::push(&folder()?.join("release"), registry.trim_end_matches('/'))
        }
    }
}

/// The output folder of `build` and `pack`.
fn folder() -> Result<PathBuf> {
    Ok(paths::checkout()?.join("dist"))
}

/// Compiles the named programs, or all, and copies them to `dist/<architecture>`.
pub fn build(architecture: &str, names: &[String], optimisation: Optimisation) -> Result<()> {
    setup::install_missing(tools::SERVER)?;
    tasks::check_names("program", names, &PROGRAMS.map(|(name, _)| name))?;
    let output = folder()?.join(architecture);
    fs::create_dir_all(&output).with_context(|| format!("cannot create {}", output.display()))?;
    for program @ (name, _) in PROGRAMS {
        if !names.is_empty() && !names.iter().any(|wanted| wanted == name) {
            continue;
        }
        let plain = || compile(program, architecture);
        let (built, remark) = if program != SERVER {
            (plain()?, "")
        } else if optimisation.no_pgo {
            (plain()?, ", without profile-guided optimisation")
        } else if architecture != LOCAL_ARCHITECTURE {
            (
                plain()?,
                ", without profile-guided optimisation, because this machine cannot run it",
            )
        } else {
            (pgo_server()?, ", with profile-guided optimisation")
        };
        fs::copy(&built, output.join(name))
            .with_context(|| format!("cannot copy {}", built.display()))?;
        eprintln!("built {name} for {architecture}{remark}");
        println!("{}", output.join(name).display());
    }
    Ok(())
}

/// Builds the server for this machine with profile-guided optimisation, and returns its path.
pub fn pgo_server() -> Result<PathBuf> {
    pgo::build(|| cargo_build(SERVER, LOCAL_ARCHITECTURE))
}

/// Makes a plain release build, and returns the path of the program.
fn compile(program @ (name, _): Program, architecture: &str) -> Result<PathBuf> {
    tasks::run_command(&mut cargo_build(program, architecture)?)?;
    let (target, _) = target_and_compiler(architecture)?;
    Ok(paths::target()?.join(target).join("release").join(name))
}

fn target_and_compiler(architecture: &str) -> Result<(&'static str, &'static str)> {
    let row = ARCHITECTURES.iter().find(|row| row.0 == architecture);
    let (_, target, compiler) = row.context("unknown architecture")?;
    Ok((target, compiler))
}

fn cargo_build((name, package): Program, architecture: &str) -> Result<Command> {
    let (target, compiler) = target_and_compiler(architecture)?;
    let mut command = paths::cargo(&["build", "--release", "--locked", "--target", target])?;
    command.args(["--package", package, "--bin", name]);
    if target != paths::TARGET {
        let linker = format!("{compiler}-gcc");
        if tools::output_of(&linker, &["--version"]).is_none() {
            bail!(
                "{linker} is missing; on Debian: apt-get install gcc-{compiler} g++-{compiler}, then \
                 rustup target add {target}"
            );
        }
        let variable = target.to_uppercase().replace('-', "_");
        command.env(format!("CARGO_TARGET_{variable}_LINKER"), linker);
    }
    if target.starts_with("aarch64") {
        // Some ARM kernels use pages of 64 KiB. A jemalloc built for smaller pages aborts there.
        command.env("JEMALLOC_SYS_WITH_LG_PAGE", "16");
    }
    Ok(command)
}

/// Fills `dist/release`. Packs the built programs as images and archives, and packs the charts. Then writes the lists of
/// dependencies (SBOM) of the images, and the checksums of all files.
fn pack() -> Result<()> {
    let folder = folder()?;
    let builds_of = |name: &str| {
        let paths = ARCHITECTURES
            .iter()
            .map(|(architecture, ..)| (*architecture, folder.join(architecture).join(name)));
        paths.filter(|(_, path)| path.exists()).collect::<Vec<_>>()
    };
    let release = folder.join("release");
    if release.exists() {
        fs::remove_dir_all(&release).context("cannot remove the old release folder")?;
    }
    fs::create_dir_all(&release).context("cannot create the release folder")?;
    for name in image::ALL {
        let mut command = Command::new(server::test_program("mainstay-kubernetes")?);
        command.arg("release-image").arg(image_path(&release, name));
        command.arg(name);
        let program = images::program(name);
        let programs = builds_of(program);
        if programs.is_empty() {
            bail!("{program} is not built; run `cargo xtask dist build` for each architecture");
        }
        for (architecture, path) in programs {
            command.arg(format!("{architecture}={}", path.display()));
        }
        tasks::run_command(&mut command)?;
    }
    for name in ARCHIVES {
        for (architecture, path) in builds_of(name) {
            pack_archive(&path, name, architecture, &release)?;
        }
    }
    let servers = builds_of("mainstay");
    let local_server = match servers.iter().find(|build| build.0 == LOCAL_ARCHITECTURE) {
        Some((_, path)) => path.clone(),
        None => server::dev_build()?,
    };
    for (architecture, path) in &servers {
        deb::pack(path, architecture, &local_server, &release)?;
    }
    publish::pack_charts(&release, None)?;
    sbom::write_all(&release)?;
    write_checksums(&release)?;
    println!("{}", release.display());
    Ok(())
}

/// Writes an archive with one program into `folder`, and returns its path.
pub fn pack_archive(
    program: &Path,
    name: &str,
    architecture: &str,
    folder: &Path,
) -> Result<PathBuf> {
    // A file loses its mode when a workflow passes it from one job to the next.
    fs::set_permissions(program, Permissions::from_mode(0o755))?;
    let archive = folder.join(format!("{name}-{VERSION}-linux-{architecture}.tar.gz"));
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "-czf"])
        .arg(&archive)
        .arg("-C");
    tasks::run_command(tar.arg(program.parent().unwrap_or(folder)).arg(name))?;
    Ok(archive)
}

fn image_path(release: &Path, name: &str) -> PathBuf {
    release.join(format!("{name}-{VERSION}-image.tar"))
}

/// Writes `SHA256SUMS`, which `sha256sum --check` reads.
fn write_checksums(release: &Path) -> Result<()> {
    let mut names = Vec::new();
    for entry in fs::read_dir(release)? {
        names.push(entry?.file_name());
    }
    names.retain(|name| name != SUMS);
    names.sort();
    let mut sha256sum = Command::new("sha256sum");
    let sums = command::output(sha256sum.current_dir(release).args(names))?;
    fs::write(release.join(SUMS), sums).context("cannot write the checksums")
}
