//! `mainstay doctor`. The work is in `store/tools/doctor`.

use std::fs::File;
use std::io::{Write as _, stdout};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use clap::Args;
use flate2::{Compression, write::GzEncoder};
use mainstay_connect::Server;
use mainstay_doctor::{Facts, Search, Verdict, diagnose};

const EXIT_UNKNOWN: i32 = 3;

pub fn exit_code(error: &anyhow::Error) -> i32 {
    match error.downcast_ref() {
        Some(mainstay_client::Error::Setting { .. } | mainstay_client::Error::Tls(_)) => 2,
        _ => EXIT_UNKNOWN,
    }
}

#[derive(Debug, Args)]
pub struct Arguments {
    /// Ends after about this time, even if members are silent.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = mainstay_archive::archiver::duration)]
    timeout: Duration,
    /// Connects to no URL that the members advertise.
    #[arg(long)]
    only_endpoints: bool,
    /// Prints JSON, in which each finding has a stable name.
    #[arg(long)]
    json: bool,
    /// Also saves the diagnosis and all metrics in this new `.tar.gz` file. It has no keys, values or credentials.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(flatten)]
    server: Server,
}

/// Returns the exit code.
pub async fn run(arguments: Arguments) -> Result<i32> {
    let search = Search {
        builder: arguments.server.reusable_credentials()?,
        urls: arguments.server.urls()?,
        follows_advertised: !arguments.only_endpoints,
        timeout: arguments.timeout,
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
    let shown = match arguments.json {
        true => serde_json::to_string_pretty(&diagnosis)? + "\n",
        false => diagnosis.to_string(),
    };
    stdout().write_all(shown.as_bytes())?;
    if let Some(path) = &arguments.report {
        save(facts, path).with_context(|| format!("--report: cannot write {}", path.display()))?;
    }
    Ok(match diagnosis.verdict {
        Verdict::Healthy => 0,
        Verdict::Unknown => EXIT_UNKNOWN,
        Verdict::Warning | Verdict::Degraded | Verdict::Down => 1,
    })
}

fn save(mut facts: Facts, path: &Path) -> Result<()> {
    // It has prefixes of keys.
    if let Some(usage) = &mut facts.usage {
        usage.root.children.clear();
    }
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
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
            add(&format!("{id:x}-first.txt"), samples.first.page())?;
            add(&format!("{id:x}-last.txt"), samples.last.page())?;
        }
    }
    Ok(archive.into_inner()?.finish()?.sync_all()?)
}
