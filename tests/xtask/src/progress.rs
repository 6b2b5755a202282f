//! Runs `cargo build` and shows the progress of the build.
//!
//! On a terminal, cargo shows a progress bar itself. Otherwise this module prints the state of that bar from time to time. In
//! both cases it also prints how many parts of RocksDB are compiled, because cargo's bar counts all of RocksDB as one step.

use std::fs;
use std::io::{BufReader, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use mainstay_harness::{interrupt, process};

/// If the output is not a terminal: how often the state of cargo's progress bar is printed.
const INTERVAL: Duration = Duration::from_secs(20);
/// Name prefix of the folder in which `store/member/rocksdb/build.rs` compiles RocksDB.
const ROCKSDB_WORK_FOLDER: &str = "compiling-";

/// Runs the command, which must be `cargo build`. It keeps RocksDB in `cache`.
pub fn run(command: &mut Command, cache: &Path) -> Result<ExitStatus> {
    let is_terminal = std::io::stderr().is_terminal();
    if !is_terminal {
        command
            .env("CARGO_TERM_PROGRESS_WHEN", "always")
            .env("CARGO_TERM_PROGRESS_WIDTH", "100")
            // Colours would be escape sequences in the text that `read_output` gets.
            .env("CARGO_TERM_COLOR", "never")
            .stderr(Stdio::piped());
    }
    let mut child = command
        .stdin(Stdio::null())
        .spawn()
        .context("cannot run cargo")?;
    let (sender, states) = channel();
    let reader = child.stderr.take().map(|output| {
        thread::spawn(move || read_output(output, |line| eprintln!("{line}"), &sender))
    });
    let mut newest_state = None;
    let mut last_print = Instant::now();

    let rocksdb = cache.join("rocksdb");
    // An interrupted build may have left some parts, so only new ones are reported.
    let mut last_parts = rocksdb_parts(&rocksdb);
    let status = loop {
        if interrupt::requested() {
            process::terminate(child.id());
            child.wait().context("cannot wait for cargo")?;
            bail!("interrupted");
        }
        if let Some(status) = child.try_wait().context("cannot wait for cargo")? {
            break status;
        }
        newest_state = states.try_iter().last().or(newest_state);
        if last_print.elapsed() > INTERVAL
            && let Some(state) = newest_state.take()
        {
            eprintln!("{state}");
            last_print = Instant::now();
        }
        let parts = rocksdb_parts(&rocksdb);
        if let Some(message) = rocksdb_message(last_parts, parts) {
            // On a terminal, the message replaces cargo's progress bar. Cargo draws the bar again when the bar changes.
            let clear = if is_terminal { "\r\x1b[K" } else { "" };
            eprintln!("{clear}{message}");
        }
        last_parts = parts;
        thread::sleep(process::POLL);
    };
    if let Some(reader) = reader {
        let _ = reader.join();
    }
    Ok(status)
}

/// Prints cargo's messages, and sends each state of its progress bar to `states`.
fn read_output(output: impl Read, mut print: impl FnMut(&str), states: &Sender<String>) {
    let mut line = Vec::new();
    for byte in BufReader::new(output).bytes() {
        match byte {
            Ok(b'\n') => print(&String::from_utf8_lossy(&line)),
            // On a terminal, cargo would write the next state over this one.
            Ok(b'\r') => {
                let _ = states.send(without_bar(&String::from_utf8_lossy(&line)));
            }
            Ok(byte) => {
                line.push(byte);
                continue;
            }
            Err(_) => return,
        }
        line.clear();
    }
}

/// Removes the drawn bar from a state such as `Building [==>   ] 2/5: syn`.
fn without_bar(state: &str) -> String {
    let text = match (state.split_once(" ["), state.split_once("] ")) {
        (Some((name, _)), Some((_, steps))) => format!("{name} {steps}"),
        _ => state.to_owned(),
    };
    text.trim_end().to_owned()
}

/// How many parts of RocksDB are compiled, and how many there are. `None` if no build compiles RocksDB.
fn rocksdb_parts(cache: &Path) -> Option<(usize, usize)> {
    let mut folders = fs::read_dir(cache).ok()?.flatten();
    let work_folder = folders.find(|entry| {
        let name = entry.file_name();
        name.to_string_lossy().starts_with(ROCKSDB_WORK_FOLDER)
    })?;
    let files: Vec<PathBuf> = fs::read_dir(work_folder.path())
        .ok()?
        .flatten()
        .map(|entry| entry.path())
        .collect();
    let count = |extension: &str| {
        let paths = files.iter();
        paths
            .filter(|path| path.extension().is_some_and(|found| found == extension))
            .count()
    };
    let (compiled, total) = (count("o"), count("cc"));
    (total > 0).then_some((compiled, total))
}

/// The message to print if the number of compiled parts of RocksDB has grown. This number can also fall, because
/// `store/member/rocksdb/build.rs` deletes the parts at the end.
fn rocksdb_message(before: Option<(usize, usize)>, now: Option<(usize, usize)>) -> Option<String> {
    let (compiled_before, _) = before.unwrap_or_default();
    let (compiled, total) = now?;
    let has_grown = compiled > compiled_before;
    has_grown.then(|| format!("RocksDB: {compiled} of {total} parts are compiled"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_separated_from_states_of_the_progress_bar() {
        let output = "    Building [=>   ] 1/3: syn   \r   Compiling quote v1.0.0\n\
                      \u{20}   Building [==>  ] 2/3: quote \rerror: cannot compile `quote`\n";
        let mut messages = Vec::new();
        let (sender, states) = channel();
        let print = |line: &str| messages.push(line.to_owned());
        read_output(output.as_bytes(), print, &sender);
        drop(sender);
        assert_eq!(
            messages,
            ["   Compiling quote v1.0.0", "error: cannot compile `quote`"]
        );
        let states: Vec<String> = states.iter().collect();
        assert_eq!(states, ["    Building 1/3: syn", "    Building 2/3: quote"]);
    }

    #[test]
    fn parts_of_rocksdb_are_counted_while_it_is_compiled() {
        let cache = std::env::temp_dir().join(format!("xtask-progress-{}", std::process::id()));
        let work = cache.join("compiling-a1b2");
        fs::create_dir_all(&work).unwrap();
        for name in ["group-0.cc", "group-1.cc", "0123-group-0.o"] {
            fs::write(work.join(name), "").unwrap();
        }
        assert_eq!(rocksdb_parts(&cache), Some((1, 2)));
        fs::remove_dir_all(&work).unwrap();
        assert_eq!(rocksdb_parts(&cache), None);
        fs::remove_dir_all(&cache).unwrap();
    }

    #[test]
    fn only_new_parts_of_rocksdb_are_reported() {
        assert_eq!(rocksdb_message(None, Some((0, 3))), None);
        let message = rocksdb_message(Some((1, 3)), Some((2, 3)));
        let expected = "RocksDB: 2 of 3 parts are compiled";
        assert_eq!(message.as_deref(), Some(expected));
        // The folder is being deleted.
        assert_eq!(rocksdb_message(Some((3, 3)), Some((2, 1))), None);
        assert_eq!(rocksdb_message(Some((2, 1)), None), None);
    }
}
