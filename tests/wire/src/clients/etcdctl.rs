pub mod auth;
pub mod cases;
pub mod mask;
pub mod mirror;
pub mod perf;

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use mainstay_harness::command::remove_etcd_variables;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::time::timeout;

use crate::compare::normalise::Ids;
use crate::compare::outcome::excerpt;
use crate::support::case::{self, SharedCases, case, start, step};
use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::{Flags, Options};
use crate::support::target::Target;
use cases::{CASES, Case};

/// Maximum duration of one command.
const COMMAND_WAIT: Duration = Duration::from_secs(40);
/// `etcdctl watch` does not exit by itself. It is stopped when it has printed nothing for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// One cluster, with the state that the cases need.
struct Side {
    _cluster: Cluster,
    ids: Ids,
    /// The client URLs of all members, separated by commas. The leader comes first.
    endpoints: String,
    /// The id of the last lease that a case granted, in hexadecimal.
    lease: String,
}

/// The output and exit code of a command.
#[derive(Debug, PartialEq)]
struct Output {
    code: Option<i32>,
    out: String,
    err: String,
}

/// One case for each command. Each case runs etcdctl against two clusters of three members: etcd and the subject.
pub fn cases(flags: &Flags) -> Vec<case::Case> {
    let mut cases = SharedCases::new(start(start_sides));
    for (at, command) in CASES.iter().chain(auth::CASES).enumerate() {
        // Some commands occur twice, so the name of each case begins with a number.
        cases.add_dependent(
            format!("{:03} {}", at + 1, command.line),
            step(async move |options, sides| run_command(options, sides, command).await),
        );
    }
    let mut cases = cases.into_cases();
    cases.push(case("make-mirror", mirror::run));
    if flags.long {
        cases.push(case("check perf", perf::run));
    }
    cases
}

async fn start_sides(options: &Options) -> Result<[Side; 2]> {
    Ok([
        Side::start(&Plan::new(&options.etcd(), "etcd", 3)).await?,
        Side::start(&Plan::new(options.subject(), "subject", 3)).await?,
    ])
}

/// Runs the command on both sides and compares the outputs.
async fn run_command(options: &Options, sides: &mut [Side; 2], command: &Case) -> Result<()> {
    let etcdctl = options.program("etcdctl")?;
    let [reference, subject] = sides;
    let expected = reference.run_case(&etcdctl, command).await?;
    let found = subject.run_case(&etcdctl, command).await?;
    if expected != found {
        let (a, b) = (format!("{expected:?}"), format!("{found:?}"));
        let (a, b) = (excerpt(&a, &b), excerpt(&b, &a));
        bail!("  reference:  {a}\n  subject:    {b}");
    }
    Ok(())
}

impl Side {
    async fn start(plan: &Plan) -> Result<Side> {
        let cluster = Cluster::start(plan).await?;
        let ids = Target::open(&cluster).await?.ids.lock().clone();
        let urls = ids.urls.iter().filter(|url| url.1.starts_with("client"));
        let endpoints: Vec<&str> = urls.map(|url| url.0.as_str()).collect();
        Ok(Side {
            _cluster: cluster,
            endpoints: endpoints.join(","),
            ids,
            lease: String::new(),
        })
    }

    async fn run_case(&mut self, etcdctl: &Path, case: &Case) -> Result<Output> {
        let words = case.line.split(' ');
        let args: Vec<String> = words.map(|word| self.replace_placeholders(word)).collect();
        let mut etcdctl = Command::new(etcdctl);
        // Put these flags first: `etcdctl watch` treats everything after `--` as a command to run.
        etcdctl.args(command::ETCDCTL_TIMEOUTS);
        if !args.iter().any(|arg| arg.starts_with("--endpoints")) {
            etcdctl.arg(format!("--endpoints={}", self.endpoints));
        }
        etcdctl.args(args);
        let mut output = match case.line.starts_with("watch") {
            true => run_watch(&mut etcdctl, case.input).await?,
            false => run_to_exit(&mut etcdctl, case.input).await?,
        };
        if let Some(rest) = output.out.strip_prefix("lease ")
            && rest.contains(" granted")
        {
            self.lease = rest.split(' ').next().unwrap_or_default().to_owned();
        }
        for text in [&mut output.out, &mut output.err] {
            if let Ok(lease) = i64::from_str_radix(&self.lease, 16) {
                *text = text.replace(&self.lease, "LEASE");
                *text = text.replace(&lease.to_string(), "LEASE");
            }
            *text = self.replace_member_names(text);
            *text = (case.mask)(&self.ids.canonical_text(text));
        }
        Ok(output)
    }

    /// Replaces the name of each member with its position in `ids`, in any output format.
    fn replace_member_names(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (at, (_, name)) in self.ids.members.iter().enumerate() {
            for (before, after) in [(", ", ","), ("\"", "\""), ("│ ", " "), ("  ", " ")] {
                let pattern = format!("{before}{name}{after}");
                text = text.replace(&pattern, &format!("{before}name-{at}{after}"));
            }
        }
        text
    }

    fn replace_placeholders(&self, word: &str) -> String {
        let member = |at: usize| format!("{:x}", self.ids.members[at].0);
        let first = self.endpoints.split(',').next().unwrap_or_default();
        word.replace("$LEASE", &self.lease)
            .replace("$LEADER", &member(0))
            .replace("$FOLLOWER", &member(1))
            .replace("$FIRST", first)
            .replace('~', " ")
    }
}

async fn run_to_exit(etcdctl: &mut Command, input: &str) -> Result<Output> {
    let output = command::run(etcdctl, input, COMMAND_WAIT).await?;
    Ok(Output {
        code: output.code(),
        err: mask::errors(&output.stderr),
        out: output.stdout,
    })
}

/// Collects the output of a watch. After the first output, stops when etcdctl prints nothing for `QUIET_TIME`.
async fn run_watch(etcdctl: &mut Command, input: &str) -> Result<Output> {
    remove_etcd_variables(etcdctl.as_std_mut());
    etcdctl.stdin(Stdio::piped()).stdout(Stdio::piped());
    etcdctl.stderr(Stdio::null()).kill_on_drop(true);
    let mut child = etcdctl.spawn().context("start etcdctl")?;
    // Keep the input open: etcdctl continues to watch after it has read the input.
    let mut stdin = child.stdin.take().context("stdin")?;
    stdin.write_all(input.as_bytes()).await?;
    let mut stdout = child.stdout.take().context("stdout")?;
    let mut out: Vec<u8> = Vec::new();
    let code = loop {
        // A slow machine may need some time to start the program.
        let limit = if out.is_empty() {
            COMMAND_WAIT
        } else {
            QUIET_TIME
        };
        match timeout(limit, stdout.read_buf(&mut out)).await {
            Ok(Ok(0)) => break child.wait().await?.code(),
            Ok(read) => read?,
            Err(_) => break None,
        };
    };
    Ok(Output {
        code,
        out: String::from_utf8_lossy(&out).into_owned(),
        err: String::new(),
    })
}
