//! The `mainstay` binary. It runs a member, or one of the commands (`commands.rs`).

// The future of a connection contains types of openraft, hyper and tokio. With some versions of
// these crates, the proof that it is `Send` is deeper than the default limit (error E0275).
#![recursion_limit = "256"]

mod commands;
mod data_dir;
mod flags;
mod image;
mod logging;
mod member;
mod process;
mod progress;
mod settings;

fn main() {
    if let Err(error) = image::run_named_program().and_then(|()| image::choose_working_dir()) {
        eprintln!("mainstay: {error:#}");
        std::process::exit(2);
    }
    process::refuse_huge_pages();
    process::fit_heap(flags::memory_limit::of_this_process());
    if let Some(exit) = commands::run_if_requested() {
        std::process::exit(exit.code());
    }
    let settings = match flags::from_process(commands::definitions()) {
        flags::Action::Run(settings) => *settings,
        flags::Action::Check(settings) => std::process::exit(member::dry_run::report(&settings)),
        flags::Action::Exit(code) => std::process::exit(code),
    };
    process::fit_heap(settings.memory.limit());
    let log = logging::start(&settings.log);
    process::panics::abort_on_panic();
    // The main thread starts and stops the member, accepts client connections and runs periodic tasks.
    // `member/threads.rs` starts the threads for requests and for raft.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_name(mainstay_threads::names::BLOCKING)
        .max_blocking_threads(mainstay_threads::BLOCKING_THREADS_MAX)
        .build();
    let outcome = match runtime {
        Ok(runtime) => runtime.block_on(member::start::run(settings.clone(), &log)),
        Err(error) => Err(error.into()),
    };
    if let Err(error) = outcome {
        let keep_data = logging::is_about_data(&error) || logging::has_foreign_data(&settings);
        let error = format!("{error:#}");
        if keep_data {
            tracing::error!(error, "stopped");
        } else {
            tracing::error!(target: logging::FATAL, error, "stopped");
        }
        log.close();
        eprintln!("mainstay: {error}");
        std::process::exit(1);
    }
}
