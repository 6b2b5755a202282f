//! The process of the operator.

use clap::Parser;
use mainstay_operator::options::{Command, Options};
use mainstay_operator::{check, run};

fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    mainstay_operator::log::init(&options.run.log_level)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        match options.command {
            Some(Command::Agent(task)) => mainstay_operator_agent::run(*task).await,
            Some(Command::Check(arguments)) => check::run(&arguments).await,
            None => run::run(options.run).await,
        }
    })
}
