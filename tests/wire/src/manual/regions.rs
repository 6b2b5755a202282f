//! Follows `docs/regions.md` on six machines, with TLS and authentication.

use std::ops::Range;

use anyhow::{Context, Result, ensure};
use mainstay_harness::ports::free_port;

use super::machines::{FOUNDERS, Machines};
use super::{beside_script, exports, page};
use crate::support::options::Options;

const HOME: Range<usize> = 0..FOUNDERS;
const FAR: Range<usize> = FOUNDERS..2 * FOUNDERS;
const WAIT_UNTIL_HEALTHY: &str = "until etcdctl endpoint health; do sleep 0.2; done >&2\n";
const LOSE_POWER: &str = "kill -9 \"$(<\"$MACHINE/pid\")\"; wait_for_exit";
const EXPECT_STOP: &str =
    "wait_for_exit; grep 'another member was forced to continue alone' \"$MACHINE/log\"";

struct Reader {
    machines: Machines,
    /// Exports root's credentials, and the endpoint of the machine that runs the script.
    credentials: String,
    /// Installs the certificates of a machine, and writes its configuration file.
    configure: String,
}

pub async fn follow(options: &Options) -> Result<()> {
    let reader = Reader::with_cluster(options).await?;
    let [certs, ..] = page::<4>("docs/regions.md#add-replicas")?;
    let hosts = "HOST4=127.0.0.1 HOST5=127.0.0.1 HOST6=127.0.0.1\n";
    reader.run(HOME.start, &[hosts, &certs].concat()).await?;
    reader.add_replicas(FAR, HOME.start).await?;
    reader.watch().await?;
    reader.rehearse().await.context("the rehearsal")?;
    reader.switch().await.context("the switch")?;
    reader.fail_over().await.context("the failover")?;
    reader.return_home().await.context("the return")?;
    reader.prefer_leader().await.context("the priority")?;
    reader.revive().await.context("the revival")
}

impl Reader {
    async fn with_cluster(options: &Options) -> Result<Reader> {
        let machines = Machines::with_spares(options, "https", options.subject(), FAR.len())?;
        let [certs, copy, configure, start, connect, users] = page("docs/standalone.md")?;
        let configure = [copy, configure].concat();
        machines.run(HOME.start, &certs).await?;
        machines.run_on_all(&format!("{configure}{start}")).await?;
        machines
            .run(HOME.start, &format!("{connect}{users}"))
            .await?;
        Ok(Reader {
            machines,
            credentials: exports(&connect),
            configure,
        })
    }

    async fn run(&self, machine: usize, script: &str) -> Result<String> {
        let script = [&self.credentials, script].concat();
        self.machines.run(machine, &script).await
    }

    async fn client_url(&self, machine: usize) -> Result<String> {
        self.run(machine, "echo -n \"$CLIENT_URL\"").await
    }

    /// The commands for the administrator's machine connect to the member `through`.
    async fn add_replicas(&self, machines: Range<usize>, through: usize) -> Result<()> {
        let [_, announce, start, wait] = page("docs/regions.md#add-replicas")?;
        let connect = format!("ETCDCTL_ENDPOINTS={}\n", self.client_url(through).await?);
        let (announce, configure) = (announce.trim_end(), &self.configure);
        let script = format!(
            "{connect}until printed=$({announce} 2>&1); do
                grep 'unhealthy cluster' <<<\"$printed\" || {{ echo \"$printed\" >&2; exit 1; }}
                sleep 1
            done
            CLUSTER=$(sed -n 's/^ETCD_INITIAL_CLUSTER=\"\\(.*\\)\"/\\1/p' <<<\"$printed\")
            {configure}{start}{wait}"
        );
        for machine in machines {
            self.run(machine, &script).await?;
        }
        Ok(())
    }

    /// The cluster consists of these members, and each has the data.
    async fn expect_voters(&self, voters: Range<usize>, members: Range<usize>) -> Result<()> {
        let list = self.run(voters.start, "etcdctl member list").await?;
        ensure!(list.lines().count() == members.len(), "{list}");
        for machine in members {
            let name = format!(", m{}, ", machine + 1);
            let is_learner = (!voters.contains(&machine)).to_string();
            let is_right = |line: &str| line.contains(&name) && line.ends_with(&is_learner);
            ensure!(list.lines().any(is_right), "voters {voters:?}: {list}");
            self.expect_value(machine, "greeting", "hello\n").await?;
        }
        Ok(())
    }

    async fn expect_value(&self, machine: usize, key: &str, expected: &str) -> Result<()> {
        let get = format!("{WAIT_UNTIL_HEALTHY}etcdctl get {key} --print-value-only");
        let found = self.run(machine, &get).await?;
        ensure!(found == expected, "{key} on machine {machine}: {found:?}");
        Ok(())
    }

    async fn watch(&self) -> Result<()> {
        let [watch] = page("docs/regions.md#watch-the-replicas")?;
        let shown = self.run(HOME.start, &watch).await?;
        ensure!(shown.matches(" replica ").count() == FAR.len(), "{shown}");
        self.expect_voters(HOME, HOME.start..FAR.end).await
    }

    async fn rehearse(&self) -> Result<()> {
        let [copy, start, check, delete] = page("docs/regions.md#rehearse-a-failover")?;
        let (client_port, peer_port) = (free_port()?, free_port()?);
        let start = beside_script(&start);
        let script = format!(
            "COPY_DIR=$MACHINE/copy COPY_CLIENT_URL=https://127.0.0.1:{client_port} COPY_PEER_URL=https://127.0.0.1:{peer_port}
            {copy}{start}{check}
            ETCDCTL_ENDPOINTS=$COPY_CLIENT_URL etcdctl get greeting | grep hello
            grep 'the data of this member is' \"$MACHINE/log\"
            trap - EXIT; kill $!; wait $!
            {delete}"
        );
        self.run(FAR.start, &script).await?;
        self.expect_value(FAR.start, "rehearsed", "").await?;
        self.expect_voters(HOME, HOME.start..FAR.end).await
    }

    async fn switch(&self) -> Result<()> {
        let [there, back] = page("docs/regions.md#switch-regions")?;
        for (switch, voters) in [(there, FAR), (back, HOME)] {
            self.run(HOME.start, &switch).await?;
            self.expect_voters(voters, HOME.start..FAR.end).await?;
        }
        Ok(())
    }

    /// Steps 1 to 5. All replicas stop, so that the first one can be chosen whichever has the newest log.
    async fn force_replica(&self) -> Result<()> {
        let [compare, stop, force, remove_setting, ..] = page::<7>("docs/regions.md#fail-over")?;
        self.machines.run_on(HOME, LOSE_POWER).await?;
        let mut urls = Vec::new();
        for machine in FAR {
            urls.push(self.client_url(machine).await?);
        }
        let compare = format!("REPLICAS={}\n{compare}", urls.join(","));
        let table = self.run(FAR.start, &compare).await?;
        let mut texts = urls
            .iter()
            .map(String::as_str)
            .chain(["RAFT TERM", "RAFT INDEX"]);
        ensure!(texts.all(|text| table.contains(text)), "{table}");
        self.machines.run_on(FAR, &stop).await?;
        let force = format!("{force}{WAIT_UNTIL_HEALTHY}{remove_setting}{WAIT_UNTIL_HEALTHY}");
        self.run(FAR.start, &force).await.map(drop)
    }

    async fn fail_over(&self) -> Result<()> {
        let [.., move_data, switch, _] = page::<7>("docs/regions.md#fail-over")?;
        self.force_replica().await?;
        let others = FAR.start + 1..FAR.end;
        self.machines.run_on(others.clone(), &move_data).await?;
        self.add_replicas(others, FAR.start).await?;
        self.run(FAR.start, &switch).await?;
        self.boot_old_members().await?;
        self.run(FAR.start, "etcdctl put region far").await?;
        self.expect_voters(FAR, FAR).await
    }

    async fn boot_old_members(&self) -> Result<()> {
        let boot = ": >\"$MACHINE/log\"; systemctl start mainstay";
        self.machines.run_on(HOME, boot).await?;
        self.machines.run_on(HOME, EXPECT_STOP).await
    }

    /// The new cluster still calls the URLs at which the old members join again.
    async fn return_home(&self) -> Result<()> {
        let [move_data, switch, _] = page("docs/regions.md#return-to-the-old-region")?;
        let read = "mainstay get greeting --backup \"before-failover-$NAME.db\" | grep hello";
        let script = format!("{move_data}{read}");
        self.machines.run_on(HOME, &script).await?;
        self.add_replicas(HOME, FAR.start).await?;
        self.run(FAR.start, &switch).await?;
        let [.., forget] = page::<7>("docs/regions.md#fail-over")?;
        self.run(HOME.start, &forget).await?;
        self.expect_value(HOME.start, "region", "far\n").await?;
        self.expect_voters(HOME, HOME.start..FAR.end).await
    }

    /// The restart takes the leadership from the member, if it had it.
    async fn prefer_leader(&self) -> Result<()> {
        let [prefer] = page("docs/regions.md#keep-the-leader-near-the-clients")?;
        let wait =
            "until mainstay replica list | grep \" $NAME  *leader  *10\"; do sleep 0.2; done";
        let script = format!("{prefer}{WAIT_UNTIL_HEALTHY}{wait}");
        self.run(HOME.start, &script).await.map(drop)
    }

    async fn revive(&self) -> Result<()> {
        let [revive] = page("docs/regions.md#revive-a-stopped-member")?;
        self.force_replica().await?;
        self.run(FAR.start, "etcdctl put region mistake").await?;
        self.boot_old_members().await?;
        self.run(HOME.start, &revive).await?;
        self.expect_value(HOME.start, "region", "far\n").await?;
        self.run(FAR.start, EXPECT_STOP).await.map(drop)
    }
}
