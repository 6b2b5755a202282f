use anyhow::{Result, ensure};
use mainstay_harness::command::CommandOutput;
use mainstay_harness::ports::free_port;
use tokio::process::Command;

use crate::from_etcd::drop_in::log_texts::wait_for_line;
use crate::support::cluster::{Cluster, Plan};
use crate::support::command::{self, LIMIT};
use crate::support::options::Options;

/// Runs the subject with these variables.
async fn mainstay(
    options: &Options,
    variables: &[String],
    arguments: &[&str],
) -> Result<CommandOutput> {
    let mut env = Command::new("env");
    command::run(
        env.args(variables).arg(options.subject()).args(arguments),
        "",
        LIMIT,
    )
    .await
}

pub async fn start_log(options: &Options) -> Result<()> {
    let cluster = super::start(options).await?;
    let member = &cluster.members[0];
    let data = member.data().display().to_string();
    wait_for_line(
        member,
        &[
            r#""version":""#,
            &member.client_url(),
            &member.peer_url(),
            &data,
        ],
    )
    .await
}

pub async fn usage(options: &Options) -> Result<()> {
    let cluster = super::start(options).await?;
    let (member, closed) = (&cluster.members[0], format!("127.0.0.1:{}", free_port()?));
    let variables = [format!("ETCDCTL_ENDPOINTS={0},{0}", member.client_url())];
    // A script that has the variables of another cluster.
    let file = cluster.dir().join("backup").display().to_string();
    let others = ["ETCDCTL_CACERT=/no/such/file", "ETCDCTL_USER=root"].map(str::to_owned);
    for (variables, flags) in [
        (&variables[..], &[][..]),
        (&others, &["--endpoints", &member.endpoint()]),
    ] {
        let output = mainstay(
            options,
            variables,
            &[&["snapshot", "save", &file], flags].concat(),
        )
        .await?;
        ensure!(output.success(), "{output:?}");
    }
    let (by_variable, by_flag) = tokio::try_join!(
        mainstay(options, &variables, &["usage", "--seconds=1"]),
        async {
            mainstay(
                options,
                &variables,
                &["usage", "--seconds=0", "--endpoints", &closed],
            )
            .await
        },
    )?;
    ensure!(by_variable.stdout.contains("quota"), "{by_variable:?}");
    ensure!(
        by_flag.stderr.contains(&closed) && !by_flag.stderr.contains("applied"),
        "{by_flag:?}"
    );
    let lines = member.log_lines(|line| line.contains("Admin/Usage"));
    ensure!(lines.is_empty(), "{lines:?}");
    Ok(())
}

/// The check agrees with a real start, although etcd has the ports and the directory.
pub async fn check_flags(options: &Options) -> Result<()> {
    const IMPORT: &str = "--import-etcd-data";
    let mut cluster = Cluster::start(&Plan::new(&options.etcd(), "etcd", 1)).await?;
    let flags = cluster.members[0].flags.clone();
    let old = [
        IMPORT,
        "--experimental-initial-corrupt-check=true",
        "--enable-v2=false",
    ];
    for (added, variable, error) in [
        (&old[..], "A=b", ""),
        (&[], "ETCD_IMPORT_ETCD_DATA=true", ""),
        (&[], "A=b", IMPORT),
        (
            &[
                IMPORT,
                "--listen-metrics-urls=http://0.0.0.0:1,http://127.0.0.1:1",
            ],
            "A=b",
            "another listener",
        ),
        (&[IMPORT, "--enable-v2"], "A=b", "no v2 API"),
        (&[IMPORT], "ETCD_NAME=other", "ETCD_NAME"),
        (
            &[IMPORT, "--listen-metrics-urls=http://203.0.113.1:1"],
            "A=b",
            "203.0.113.1",
        ),
        (
            &[IMPORT, "--log-outputs=/no/such/dir/log"],
            "A=b",
            "/no/such/dir",
        ),
        (
            &[
                IMPORT,
                "--listen-metrics-urls=https://127.0.0.1:1",
                "--cert-file=/no/crt",
                "--key-file=/no/key",
            ],
            "A=b",
            "/no/",
        ),
    ] {
        let arguments = flags
            .iter()
            .map(String::as_str)
            .chain(added.iter().copied());
        let arguments = Vec::from_iter(arguments.chain(["--check-flags"]));
        let output = mainstay(options, &[variable.to_owned()], &arguments).await?;
        let is_expected = output.success() == error.is_empty()
            && output.stderr.contains(error)
            && output.stdout.contains("would be imported") >= error.is_empty();
        ensure!(is_expected, "{added:?} {variable}: {output:?}");
    }
    let member = &mut cluster.members[0];
    ensure!(
        std::fs::read_dir(member.data())?.count() == 1,
        "the check has written to the data directory"
    );
    crate::support::cluster::stop(member).await?;
    member.program = options.subject().to_owned();
    member.flags.extend(old.map(str::to_owned));
    cluster.start_all().await
}
