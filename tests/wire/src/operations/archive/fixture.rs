//! A cluster with an archive in a directory or a bucket.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use mainstay_client::Client;
use mainstay_harness::background::Background;
use mainstay_harness::command::CommandOutput;
use mainstay_harness::process::wait_async;
use tokio::process::Command;
use tokio::time::sleep;

use super::bucket::Bucket;
use crate::operations::snapshot::Product;
use crate::operations::snapshot::tools::Tools;
use crate::operations::stores::hosting::{self, Hosting, ROOT};
use crate::support::cluster::{Cluster, NewMember, Plan};
use crate::support::command;
use crate::support::options::Options;

pub const WAIT: Duration = Duration::from_secs(90);
/// How often the archivers store a segment.
pub const INTERVAL: Duration = Duration::from_millis(200);

pub type Variables = BTreeMap<&'static str, String>;

pub struct Fixture {
    pub cluster: Cluster,
    pub client: Client,
    bucket: Option<Bucket>,
    tools: Tools,
    /// The flags of every command.
    flags: Vec<String>,
    /// Further flags of `archive run`.
    pub run_flags: Vec<String>,
    /// If there are any, they are the whole environment of the commands.
    pub variables: Variables,
}

fn client(cluster: &Cluster) -> Result<Client> {
    Ok(Client::builder()
        .endpoints(cluster.endpoints().split(','))
        .build()?)
}

impl Fixture {
    pub async fn start(options: &Options, product: Product, size: usize) -> Result<Fixture> {
        Fixture::of_plan(options, &product.plan(&Tools::new(options)?, size)).await
    }

    pub async fn of_plan(options: &Options, plan: &Plan) -> Result<Fixture> {
        let cluster = Cluster::start(plan).await?;
        let client = client(&cluster)?;
        Ok(Fixture::of(Tools::new(options)?, cluster, client))
    }

    /// A cluster with authentication and these stores, each of which has a client with its name.
    pub async fn host(options: &Options, plan: &Plan, stores: &[&str]) -> Result<Fixture> {
        let Hosting { cluster, root } = Hosting::start(plan, stores).await?;
        Ok(Fixture::of(Tools::new(options)?, cluster, root))
    }

    fn of(tools: Tools, cluster: Cluster, client: Client) -> Fixture {
        let flags = vec![format!("--dir={}", cluster.dir().join("archive").display())];
        Fixture {
            cluster,
            client,
            bucket: None,
            tools,
            flags,
            run_flags: Vec::new(),
            variables: Variables::new(),
        }
    }

    pub fn tenant(&mut self, name: &str) -> Result<Client> {
        let tenant = hosting::client(&mut self.cluster, name)?;
        // The archiver gets the certificate of the last client.
        hosting::client(&mut self.cluster, ROOT).map(|_| tenant)
    }

    /// A file or a folder of the archive.
    pub fn path(&self, name: &str) -> PathBuf {
        self.cluster.dir().join("archive").join(name)
    }

    /// From now on, the commands are those of the operator's agent.
    pub async fn use_bucket(&mut self, options: &Options) -> Result<()> {
        let bucket = Bucket::new(options.program("versitygw")?, self.cluster.dir())?;
        self.flags = bucket.flags();
        self.bucket.insert(bucket).start().await
    }

    /// Like [`Fixture::use_bucket`], with the commands of the server.
    pub async fn use_url(&mut self, options: &Options) -> Result<()> {
        self.use_bucket(options).await?;
        self.flags = vec!["--dir=s3://backups/db".to_owned()];
        self.bucket()?.set_secret("first").await
    }

    /// From now on, the archive is at this URL, in a service that the caller runs.
    pub fn use_service(&mut self, url: &str, variables: Variables) {
        self.flags = vec![format!("--dir={url}")];
        self.variables = variables;
    }

    fn uses_agent(&self) -> bool {
        !self.flags[0].starts_with("--dir")
    }

    pub fn mainstay(&self, word: &str) -> Command {
        let mut command = self.tools.command(word);
        self.bucket
            .iter()
            .for_each(|bucket| bucket.configure(&mut command));
        if !self.variables.is_empty() {
            command.env_clear().envs(&self.variables);
        }
        command
    }

    pub fn bucket(&mut self) -> Result<&mut Bucket> {
        self.bucket.as_mut().context("there is no bucket")
    }

    pub fn command(&self) -> Result<Command> {
        if !self.uses_agent() {
            return Ok(self.mainstay("archive"));
        }
        let mut agent = Command::new(xtask::paths::debug_program("mainstay-operator")?);
        agent.args(["agent", "archive"]);
        Ok(agent)
    }

    /// Runs an archiver without the key of [`Fixture::encrypt`].
    pub async fn expect_key_needed(&mut self) -> Result<()> {
        self.flags.pop();
        let flags = self.cluster.command_flags();
        let run = ["run"].into_iter().chain(flags.iter().map(String::as_str));
        self.expect_error(&Vec::from_iter(run), "give a key").await
    }

    /// Replaces an earlier key.
    pub fn encrypt(&mut self, name: &str) -> Result<()> {
        let file = self.cluster.dir().join(name);
        fs::write(
            &file,
            format!("a key of more than thirty-two characters: {name}\r\n"),
        )?;
        self.flags.retain(|flag| !flag.starts_with("--encryption"));
        self.flags
            .push(format!("--encryption-key-file={}", file.display()));
        Ok(())
    }

    fn connection_flags(&self) -> Result<Vec<String>> {
        let (Some(certificates), true) = (&self.cluster.certificates, self.uses_agent()) else {
            return Ok(self.cluster.command_flags());
        };
        let dir = self.cluster.dir().join("agent");
        if !dir.exists() {
            fs::create_dir(&dir)?;
            fs::copy(&certificates.ca, dir.join("ca.crt"))?;
            fs::copy(&certificates.client.cert, dir.join("tls.crt"))?;
            fs::copy(&certificates.client.key, dir.join("tls.key"))?;
        }
        Ok(vec![
            format!("--endpoints={}", self.cluster.endpoints()),
            format!("--tls={}", dir.display()),
        ])
    }

    /// Starts an archiver, and waits until the archive has a base.
    pub async fn archiver(&self) -> Result<Background> {
        self.archiver_of(self.command()?).await
    }

    /// `run` is the program with its word `archive`.
    pub fn start_archiver(&self, mut run: Command) -> Result<Background> {
        let interval = format!("--interval={}ms", INTERVAL.as_millis());
        run.args(["run", &interval]).args(&self.run_flags);
        run.args(&self.flags).args(self.connection_flags()?);
        let log = self
            .cluster
            .dir()
            .join(format!("archiver-{}.log", rand::random::<u32>()));
        Background::start(run.as_std_mut(), &log)
    }

    pub async fn archiver_of(&self, run: Command) -> Result<Background> {
        let archiver = self.start_archiver(run)?;
        let based = self
            .wait_status("a base", |status| status.contains("  times "))
            .await;
        based.map_err(|error| error.context(archiver.log_tail()))?;
        Ok(archiver)
    }

    pub async fn run(&self, arguments: &[&str]) -> Result<CommandOutput> {
        let mut archive = self.command()?;
        command::run(
            archive.args(arguments).args(&self.flags),
            "",
            command::LIMIT,
        )
        .await
    }

    pub async fn output(&self, arguments: &[&str]) -> Result<String> {
        let output = self.run(arguments).await?;
        ensure!(output.success(), "{arguments:?}: {output:?}");
        Ok(output.stdout)
    }

    pub async fn expect_error(&self, arguments: &[&str], expected: &str) -> Result<()> {
        let output = self.run(arguments).await?;
        let is_refused =
            !output.success() && output.stdout.is_empty() && output.stderr.contains(expected);
        ensure!(
            is_refused,
            "{arguments:?}: expected {expected:?}: {output:?}"
        );
        Ok(())
    }

    pub async fn wait_status(&self, what: &str, is_ready: impl Fn(&str) -> bool) -> Result<String> {
        let mut status = String::new();
        let waited = wait_async(what, WAIT, sleep, async || {
            status = self.run(&["status"]).await?.stdout;
            Ok(is_ready(&status))
        });
        waited
            .await
            .map_err(|error| error.context(status.clone()))?;
        Ok(status)
    }

    /// `revision` must be the newest one.
    pub async fn wait_archived(&self, revision: i64) -> Result<()> {
        let end = format!(" to {revision}\n");
        self.wait_status("the last revision", |status| status.contains(&end))
            .await
            .map(drop)
    }

    /// Waits until the command succeeds and prints this text.
    pub async fn wait_output(&self, arguments: &[&str], text: &str) -> Result<()> {
        let mut last = None;
        let waited = wait_async(text, WAIT, sleep, async || {
            let output = last.insert(self.run(arguments).await?);
            Ok(output.success() && output.stdout.contains(text))
        });
        waited
            .await
            .map(drop)
            .with_context(|| format!("{arguments:?}: {last:?}"))
    }

    /// Waits until the archive has this many timelines that can be restored.
    pub async fn wait_timelines(&self, count: usize) -> Result<String> {
        let has_them = |status: &str| status.matches("  times ").count() == count;
        self.wait_status(&format!("{count} timelines"), has_them)
            .await
    }

    /// Waits until the archive knows a time at which the cluster had at least this revision, and returns it.
    pub async fn wait_marked(&self, revision: i64) -> Result<String> {
        let (file, mut time) = (self.cluster.dir().join("marked.db"), None);
        wait_async("a cut", WAIT, sleep, async || {
            let output = self.output(&["restore", &file.to_string_lossy()]).await?;
            fs::remove_file(&file)?;
            let words = output.split(' ').skip_while(|word| *word != "revision");
            if let [_, found, "at", at, ..] = Vec::from_iter(words)[..] {
                time = (found.parse::<i64>()? >= revision).then(|| at.to_owned());
            }
            Ok(time.is_some())
        })
        .await?;
        Ok(time.unwrap_or_default())
    }

    /// Replaces the data of the only member with a state from the archive.
    pub async fn restore_in_place(&mut self, flags: &[&str]) -> Result<()> {
        let file = self.cluster.dir().join("restored.db");
        self.output(&[&["restore", &file.to_string_lossy()], flags].concat())
            .await?;
        self.cluster.kill_all()?;
        let old = &self.cluster.members[0];
        let new = NewMember {
            name: old.name.clone(),
            data_dir: self.cluster.data_dir(0),
            peer_url: old.peer_url(),
            initial_cluster: format!("{}={}", old.name, old.peer_url()),
        };
        fs::remove_dir_all(&new.data_dir)?;
        self.tools.restore(Product::Mainstay, &file, &new).await?;
        fs::remove_file(file)?;
        self.cluster.start_all().await
    }

    /// Restores from the archive into a new cluster of one member.
    pub async fn restore(&self, product: Product, flags: &[&str]) -> Result<(Cluster, Client)> {
        let cluster = self
            .restore_as(product, &product.plan(&self.tools, 1), flags)
            .await?;
        let client = client(&cluster)?;
        Ok((cluster, client))
    }

    /// Like [`Fixture::restore`], with TLS.
    pub async fn restore_host(&self, flags: &[&str]) -> Result<Hosting> {
        let plan = Product::Mainstay.plan(&self.tools, 1).tls(true);
        Hosting::of(self.restore_as(Product::Mainstay, &plan, flags).await?)
    }

    async fn restore_as(&self, product: Product, plan: &Plan, flags: &[&str]) -> Result<Cluster> {
        let file = self.cluster.dir().join("restored.db");
        self.output(&[&["restore", &file.to_string_lossy()], flags].concat())
            .await?;
        let prepare = async |member: &NewMember| self.tools.restore(product, &file, member).await;
        let cluster = Cluster::start_prepared(plan, prepare).await?;
        fs::remove_file(file)?;
        Ok(cluster)
    }

    /// The only member starts again without data, and with the same ids.
    pub async fn lose_data(&mut self) -> Result<()> {
        self.cluster.kill_all()?;
        fs::remove_dir_all(self.cluster.data_dir(0))?;
        self.cluster.start_all().await
    }
}
