use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use mainstay_harness::member::Member;
use mainstay_harness::ports::free_port;
use mainstay_harness::process::wait_async;
use tokio::process::Command;
use tokio::time::sleep;

use crate::support::cluster::{Cluster, Plan};
use crate::support::command;
use crate::support::options::Options;

/// How long any wait may take.
const WAIT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

/// Prints all keys. The argument between the two spaces is the empty prefix.
pub const GET_ALL: &str = "get  --prefix";

/// A cluster to which a test can add members, and a record of the test's output. In the record,
/// placeholders replace ids and ports.
pub struct Scenario {
    pub cluster: Cluster,
    /// The program of the members.
    binary: PathBuf,
    /// The etcd binary, even if the members run Mainstay.
    pub etcd: PathBuf,
    /// The command that starts etcdctl.
    pub etcdctl: Vec<String>,
    /// Real texts and their placeholders in the record.
    placeholders: Vec<(String, String)>,
    record: Vec<String>,
}

/// The output and exit code of etcdctl.
pub struct Output {
    pub code: Option<i32>,
    pub text: String,
}

impl Scenario {
    /// Starts a founder that does not wait for all the others. etcd never does, and ignores the variable.
    pub fn start_without_all_founders(&mut self, at: usize) -> Result<()> {
        let consent = ("ETCD_ACCEPT_ABSENT_FOUNDERS".to_owned(), "true".to_owned());
        self.peer(at).environment.push(consent);
        self.peer(at).start()
    }

    pub async fn start(plan: &Plan, options: &Options) -> Result<Scenario> {
        let mut scenario = Scenario {
            cluster: Cluster::start(plan).await?,
            binary: plan.binary.clone(),
            etcd: options.etcd(),
            etcdctl: vec![options.program("etcdctl")?.display().to_string()],
            placeholders: Vec::new(),
            record: Vec::new(),
        };
        for at in 0..plan.size {
            scenario.add_port_placeholders(at);
        }
        scenario.learn_ids(0).await?;
        Ok(scenario)
    }

    /// Defines placeholders for the ports of a member. The record needs them, because the ports differ
    /// between the servers.
    fn add_port_placeholders(&mut self, at: usize) {
        let peer = &self.cluster.members[at];
        let ports = [
            (peer.client_port, format!("client-port-{at}")),
            (peer.peer_port, format!("peer-port-{at}")),
        ];
        for (port, name) in ports {
            self.placeholders
                .push((format!(":{port}"), format!(":{name}")));
        }
    }

    /// Asks a member for the member list, and defines a placeholder for each id in it.
    pub async fn learn_ids(&mut self, at: usize) -> Result<()> {
        let output = self.ctl(at, "member list").await?;
        self.learn_ids_from_list(&output.text);
        Ok(())
    }

    /// Defines a placeholder for each id in the output of `member list`.
    pub fn learn_ids_from_list(&mut self, list: &str) {
        for line in list.lines() {
            let cells: Vec<&str> = line.split(", ").collect();
            if let [id, _, name, ..] = cells[..] {
                self.placeholders
                    .push((id.to_owned(), format!("id-of-{name}")));
            }
        }
    }

    /// The id of a member that an earlier `member list` or `member add` has printed.
    pub fn id_of(&self, at: usize) -> Result<String> {
        let name = format!("id-of-m{at}");
        let found = self.placeholders.iter().find(|(_, known)| *known == name);
        Ok(found.context("the member has no id")?.0.clone())
    }

    /// Adds a text to the record.
    pub fn note(&mut self, text: &str) {
        let text = self.with_placeholders(text);
        self.record.push(text);
    }

    /// Adds a text to the record with its lines sorted, because some outputs are ordered by member
    /// id.
    pub fn note_lines(&mut self, text: &str) {
        let text = self.with_placeholders(text);
        let mut lines: Vec<&str> = text.lines().collect();
        lines.sort_unstable();
        self.record.push(lines.join("\n"));
    }

    pub fn recorded(&self) -> String {
        self.record.join("\n")
    }

    fn with_placeholders(&self, text: &str) -> String {
        let placeholders = self.placeholders.iter();
        let mut replaced = placeholders.fold(text.to_owned(), |text, (real, name)| {
            text.replace(real, name)
        });
        // Remove the spaces with which etcdctl pads an id that has fewer than sixteen digits.
        while replaced.contains("Member  ") {
            replaced = replaced.replace("Member  ", "Member ");
        }
        replaced
    }

    /// Runs etcdctl. Spaces separate the arguments in `line`.
    pub async fn run(&self, flags: &[String], line: &str) -> Result<Output> {
        let (program, arguments) = self.etcdctl.split_first().context("no program")?;
        let mut command = Command::new(program);
        command.args(arguments).args(flags).args(line.split(' '));
        let output = command::run(&mut command, "", WAIT).await?;
        let errors = output.stderr.lines().filter(|line| !line.starts_with('{'));
        let errors: Vec<&str> = errors.collect();
        Ok(Output {
            code: output.code(),
            text: format!("{}{}", output.stdout, errors.join("\n")),
        })
    }

    /// Like [`Self::run`], but etcdctl must succeed. Returns the output.
    pub async fn run_successfully(&self, flags: &[String], line: &str) -> Result<String> {
        let Output { code, text } = self.run(flags, line).await?;
        ensure!(code == Some(0), "etcdctl {line}: {text}");
        Ok(text)
    }

    /// Like [`Self::run`], but repeats the command until it succeeds. Returns the output.
    pub async fn run_until_success(&self, flags: &[String], line: &str) -> Result<String> {
        let deadline = Instant::now() + WAIT;
        loop {
            let Output { code, text } = self.run(flags, line).await?;
            if code == Some(0) {
                return Ok(text);
            }
            ensure!(Instant::now() < deadline, "etcdctl {line}: {text}");
            sleep(POLL).await;
        }
    }

    fn endpoint(&self, at: usize) -> [String; 1] {
        let url = self.cluster.members[at].client_url();
        [format!("--endpoints={url}")]
    }

    /// Runs etcdctl on one member.
    pub async fn ctl(&self, at: usize, line: &str) -> Result<Output> {
        self.run(&self.endpoint(at), line).await
    }

    /// Runs etcdctl on one member and records the command, the exit code and the sorted lines of
    /// the output.
    pub async fn record(&mut self, at: usize, line: &str) -> Result<()> {
        let output = self.ctl(at, line).await?;
        self.note(&format!("{line} on {at}: {:?}", output.code));
        self.note_lines(&output.text);
        Ok(())
    }

    /// Runs etcdctl on one member until it succeeds. For example, `member add` needs members that
    /// have been connected for some seconds, and `member promote` needs a learner that has caught up.
    pub async fn retry(&self, at: usize, line: &str) -> Result<()> {
        let result = self.run_until_success(&self.endpoint(at), line).await;
        result.map(drop)
    }

    /// Waits until a command prints this text.
    pub async fn wait_for_output(&self, at: usize, line: &str, expected: &str) -> Result<()> {
        let what = format!("etcdctl {line} prints {expected:?}");
        wait_async(&what, WAIT, sleep, async || {
            Ok(self.ctl(at, line).await?.text.contains(expected))
        })
        .await
        .map(drop)
    }

    /// Waits until one line of a member's log contains all texts.
    pub async fn wait_for_log(&self, at: usize, texts: &[&str]) -> Result<()> {
        let peer = &self.cluster.members[at];
        let matches = |line: &str| texts.iter().all(|text| line.contains(text));
        let what = format!("member {at} logs {texts:?}");
        let wait = wait_async(&what, WAIT, sleep, async || {
            Ok(!peer.log_lines(matches).is_empty())
        });
        let result = wait.await;
        result.map(drop).with_context(|| peer.log_tail(5))
    }

    /// Adds a member without starting it. Returns its position.
    pub fn add_stopped(&mut self) -> Result<usize> {
        let at = self.cluster.members.len();
        let ports = (free_port()?, free_port()?);
        let name = format!("m{at}");
        self.cluster.add_stopped_member(&self.binary, name, ports);
        self.add_port_placeholders(at);
        Ok(at)
    }

    /// Adds a learner and starts it. `through` is the position of the member that gets the request.
    /// Returns the position of the new member.
    pub async fn add_learner(&mut self, through: usize) -> Result<usize> {
        self.add(through, " --learner").await
    }

    /// Like [`Self::add_learner`], but the new member is a voter.
    pub async fn add_voter(&mut self, through: usize) -> Result<usize> {
        self.add(through, "").await
    }

    /// Runs `member add` with a free port. Starts the new member with the environment variables that
    /// this command prints.
    async fn add(&mut self, through: usize, extra_flags: &str) -> Result<usize> {
        let at = self.add_stopped()?;
        let url = self.peer(at).peer_url();
        let line = format!("member add m{at} --peer-urls={url}{extra_flags}");
        let endpoint = self.endpoint(through);
        let mut text = self.run_until_success(&endpoint, &line).await?;
        let id = text.split_whitespace().nth(1).context("no id")?;
        self.placeholders
            .push((id.to_owned(), format!("id-of-m{at}")));
        let lines = text.lines().filter_map(|line| line.split_once('='));
        let variables: Vec<(String, String)> = lines
            .map(|(name, value)| (name.to_owned(), value.trim_matches('"').to_owned()))
            .collect();
        let mut entries = variables.iter();
        if let Some((_, list)) = entries.find(|(name, _)| name == "ETCD_INITIAL_CLUSTER") {
            let mut sorted: Vec<&str> = list.split(',').collect();
            sorted.sort_unstable();
            text = text.replace(list, &sorted.join(","));
        }
        // Omit the id of the cluster.
        let lines = text.lines().map(|line| {
            let visible = line.split_inclusive(" to cluster ").next();
            visible.unwrap_or_default().trim_end()
        });
        let lines: Vec<&str> = lines.collect();
        self.note(&lines.join("\n"));
        let peer = self.peer(at);
        let (client_url, peer_url) = (peer.client_url(), peer.peer_url());
        peer.set_flags([
            format!("--listen-client-urls={client_url}"),
            format!("--advertise-client-urls={client_url}"),
            format!("--listen-peer-urls={peer_url}"),
        ]);
        peer.environment = variables;
        peer.start()?;
        Ok(at)
    }

    pub fn peer(&mut self, at: usize) -> &mut Member {
        &mut self.cluster.members[at]
    }

    /// Waits until the process exits and records the exit code.
    pub async fn note_exit(&mut self, at: usize) -> Result<()> {
        let code = self.wait_for_exit(at).await?;
        self.note(&format!("member {at} exited with {code:?}"));
        Ok(())
    }

    /// Waits until the process exits.
    pub async fn wait_for_exit(&mut self, at: usize) -> Result<Option<i32>> {
        let peer = self.peer(at);
        let exited = peer.wait_exit(WAIT, sleep).await;
        Ok(exited.with_context(|| peer.log_tail(5))?.code())
    }

    /// Records whether the text is in the member's log.
    pub fn note_log(&mut self, at: usize, text: &str) {
        let lines = self.peer(at).log_lines(|line| line.contains(text));
        let logged = !lines.is_empty();
        self.note(&format!("member {at} logged {text:?}: {logged}"));
    }

    /// The position of the leader.
    pub async fn leader(&self) -> Result<usize> {
        let deadline = Instant::now() + WAIT;
        while Instant::now() < deadline {
            for at in 0..self.cluster.members.len() {
                let status = self.ctl(at, "endpoint status").await?;
                if status.text.split(", ").nth(8) == Some("true") {
                    return Ok(at);
                }
            }
            sleep(POLL).await;
        }
        bail!("there is no leader")
    }

    /// Requests an HTTP path of a member and records status and body.
    pub async fn record_page(&mut self, at: usize, path: &str) -> Result<()> {
        let port = self.cluster.members[at].client_port;
        let page = crate::support::plain_http::call(port, "GET", path).await?;
        // A health page lists its checks in an order that varies.
        let mut lines: Vec<&str> = page.body.lines().collect();
        lines.sort_unstable();
        self.note(&format!("{path} of {at}: {} {lines:?}", page.status));
        Ok(())
    }
}
