//! `mainstay doctor`. The work is in `store/tools/doctor`.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use clap::Args;
use flate2::{Compression, write::GzEncoder};
use mainstay_cli::stdio::{self, BinaryOutput};
use mainstay_cli::{Exit, Output, units};
use mainstay_connect::Server;
use mainstay_doctor::{Facts, Search, Verdict, diagnose};

const TIMEOUT: Duration = Duration::from_secs(10);
/// A search has about this many steps, each with one call.
const STEPS: u32 = 4;

#[derive(Debug, Args)]
pub struct Arguments {
    /// Ends after about this time, even if members are silent [default: 10s, or longer for --command-timeout and --dial-timeout]
    #[arg(long, value_name = "TIME", value_parser = units::duration)]
    timeout: Option<Duration>,
    /// Connects to no URL that the members advertise.
    #[arg(long)]
    only_endpoints: bool,
    #[command(flatten)]
    output: Output,
    /// Also saves the diagnosis and all metrics in this new `.tar.gz` file, or sends that to the standard output for `-`. It has no keys, values or credentials.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(flatten)]
    server: Server,
}

pub async fn run(arguments: Arguments) -> Result<Exit> {
    let is_piped = arguments.report.as_deref().is_some_and(stdio::is_dash);
    let pipe = is_piped
        .then(|| BinaryOutput::new("a report"))
        .transpose()?;
    let limits = arguments.server.given_timeouts();
    let longest = limits.command.max(limits.dial).unwrap_or_default();
    let search = Search {
        builder: arguments.server.reusable_credentials()?,
        urls: arguments.server.urls()?,
        follows_advertised: !arguments.only_endpoints,
        timeout: (arguments.timeout).unwrap_or(TIMEOUT.max(longest.saturating_mul(STEPS))),
        call_timeout: limits.command,
        dial_timeout: limits.dial,
    };
    let mut facts = search.collect().await?;
    facts.own_certificates =
        mainstay_transport::Certificate::of_client(&arguments.server.tls_files());
    let mut diagnosis = diagnose(&facts, SystemTime::now());
    if diagnosis.verdict == Verdict::Unknown {
        diagnosis
            .not_checked
            .extend(arguments.server.ignored_variables());
    }
    let shown = arguments.output.render(&diagnosis, &diagnosis)?;
    match &arguments.report {
        None => stdio::print(shown)?,
        Some(path) => {
            stdio::report_written(path, shown)?;
            deliver(facts, path, pipe)
                .with_context(|| format!("--report: cannot write {}", path.display()))?;
        }
    }
    Ok(match diagnosis.verdict {
        Verdict::Healthy => Exit::Success,
        Verdict::Unknown => Exit::Unknown,
        Verdict::Warning | Verdict::Degraded | Verdict::Down => Exit::Failure,
    })
}

fn deliver(facts: Facts, path: &Path, pipe: Option<BinaryOutput>) -> Result<()> {
    if let Some(pipe) = pipe {
        return pipe.send(&save(facts, tempfile::tempfile()?)?);
    }
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    Ok(save(facts, file)?.sync_all()?)
}

fn save(mut facts: Facts, file: File) -> Result<File> {
    // It has prefixes of keys.
    if let Some(usage) = &mut facts.usage {
        usage.root.children.clear();
    }
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    let mut add = |name: &str, content: &str| {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        archive.append_data(&mut header, name, content.as_bytes())
    };
    add(
        "diagnosis.json",
        &serde_json::to_string_pretty(&diagnose(&facts, SystemTime::now()))?,
    )?;
    for (id, member) in &facts.members {
        if let Some(samples) = &member.samples {
            add(&format!("{id}-first.txt"), samples.first.page())?;
            add(&format!("{id}-last.txt"), samples.last.page())?;
        }
    }
    Ok(archive.into_inner()?.finish()?)
}
