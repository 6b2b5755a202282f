//! The process of the operator.

use std::process::ExitCode;

use clap::Parser;
use mainstay_operator::options::{Command, Options};
use mainstay_operator::{check, run};
use mainstay_operator_agent::NotFound;

fn main() -> ExitCode {
    let Err(error) = run_command() else {
        return ExitCode::SUCCESS;
    };
    eprintln!("Error: {error:?}");
    match error.is::<NotFound>() {
        true => ExitCode::from(NotFound::EXIT_CODE),
        false => ExitCode::FAILURE,
    }
}

fn run_command() -> anyhow::Result<()> {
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
