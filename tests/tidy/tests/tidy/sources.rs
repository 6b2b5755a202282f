//! Rules for the text of tracked files.

use anyhow::Result;
use mainstay_tidy::tree::{self, Source};

/// The lines of a file for which `is_match` is true, with their numbers.
fn find(path: &str, text: &str, is_match: impl Fn(&str) -> bool) -> Vec<String> {
    let lines = text.lines().enumerate();
    let lines = lines.filter(|(_, line)| is_match(line));
    lines
        .map(|(index, line)| format!("{path}:{}: {}", index + 1, line.trim()))
        .collect()
}

/// Searches for the words in the Rust sources below `folders`, but not in the files and folders `except`. If there are
/// matches, fails and lists them all. Comments and tests are not searched.
fn forbid(words: &[&str], why: &str, folders: &[&str], except: &[&str]) -> Result<()> {
    for path in folders.iter().chain(except) {
        tree::ensure_exists(path)?;
    }
    let is_below = |path: &str, list: &[&str]| list.iter().any(|it| path.starts_with(it));
    let applies_to =
        |path: &str| is_below(path, folders) && !is_below(path, except) && !path.contains("/tests");
    let is_match = |line: &str| {
        !line.trim_start().starts_with("//") && words.iter().any(|word| line.contains(word))
    };
    let mut matches = Vec::new();
    for Source { path, text } in tree::sources(".rs")? {
        if applies_to(&path) {
            matches.extend(find(&path, &without_unit_tests(&text), is_match));
        }
    }
    assert!(matches.is_empty(), "{why}:\n{}", matches.join("\n"));
    Ok(())
}

/// Replaces each item that has `#[cfg(test)]` with empty lines, so that the other lines keep their numbers.
///
/// Relies on rustfmt: the closing brace of such an item has no indentation.
pub fn without_unit_tests(text: &str) -> String {
    let mut code = String::new();
    let mut in_item = false;
    let mut in_block = false;
    for line in text.lines() {
        in_item |= line == "#[cfg(test)]";
        if in_item {
            in_block |= line.ends_with('{') && !line.starts_with(' ');
            let is_end = match in_block {
                true => line.starts_with('}'),
                false => line.ends_with(';') || line.ends_with('}'),
            };
            in_item = !is_end;
            in_block &= !is_end;
        } else {
            code.push_str(line);
        }
        code.push('\n');
    }
    code
}

#[test]
fn code_after_a_unit_test_is_checked() {
    let text = "#[cfg(test)]\nmod a;\nb;\n#[cfg(test)]\nmod tests {\n    c;\n}\nd;\n";
    assert_eq!(without_unit_tests(text), "\n\nb;\n\n\n\n\nd;\n");
}

#[test]
fn a_rule_about_a_missing_folder_fails() {
    assert!(forbid(&["no such word"], "", &["store/client"], &[]).is_ok());
    assert!(forbid(&["no such word"], "", &["store/moved"], &[]).is_err());
    assert!(forbid(&["no such word"], "", &["store"], &["store/moved.rs"]).is_err());
}

#[test]
fn only_api_wire_and_client_use_grpc_codes_and_error_texts() -> Result<()> {
    let words = [
        "tonic::Code",
        " Code::",
        "(Code::",
        "tonic::Status",
        "\"etcdserver: ",
    ];
    let why = "only store/member/api, store/member/wire and store/client may use gRPC codes and etcd's error texts";
    forbid(
        &words,
        why,
        &["store", "operator"],
        &[
            "store/member/api",
            "store/member/wire",
            "store/client",
            "store/common/proto/generated",
        ],
    )
}

#[test]
fn the_member_and_the_commands_do_not_use_each_other() -> Result<()> {
    let why = "move what both need into a module below them";
    let member = ["store/server/src/member"];
    forbid(&["crate::commands"], why, &member, &[])?;
    forbid(&["crate::member"], why, &["store/server/src/commands"], &[])
}

#[test]
fn the_state_machine_reads_no_clock_environment_or_random_number() -> Result<()> {
    let words = [
        "SystemTime",
        "Instant::now",
        "std::env",
        "env::var",
        "rand::",
        "thread_rng",
    ];
    let why = "the state machine must be deterministic: put times and ids into the log entry";
    let folders = [
        "store/member/apply/src",
        "store/member/lease/src",
        "store/member/auth/src",
        "store/member/mvcc/src",
    ];
    forbid(&words, why, &folders, &[])
}

#[test]
fn no_test_is_ignored_and_no_function_is_unfinished() -> Result<()> {
    // Each word is written in two parts, so that this test does not match its own source.
    let words = [
        concat!("#[ign", "ore"),
        concat!("tod", "o!("),
        concat!("unimplem", "ented!("),
    ];
    let mut matches = Vec::new();
    for Source { path, text } in tree::sources(".rs")? {
        let is_match = |line: &str| words.iter().any(|word| line.contains(word));
        matches.extend(find(&path, &text, is_match));
    }
    assert!(
        matches.is_empty(),
        "remove ignored tests and unfinished functions, or complete them:\n{matches:#?}"
    );
    Ok(())
}

#[test]
fn every_crate_root_has_a_doc_comment() -> Result<()> {
    for Source { path, text } in tree::sources(".rs")? {
        if path.ends_with("src/lib.rs") || path.ends_with("src/main.rs") {
            assert!(text.starts_with("//! "), "{path} has no `//!` header");
        }
    }
    Ok(())
}

#[test]
fn no_module_file_is_named_mod_rs() -> Result<()> {
    for Source { path, .. } in tree::sources(".rs")? {
        let is_named_mod = path.ends_with("/mod.rs");
        assert!(!is_named_mod, "{path}: name the file after the module");
    }
    Ok(())
}

#[test]
fn no_file_contains_an_absolute_path_of_a_developer_machine() -> Result<()> {
    // Each path is written in two parts, so that this test does not match its own source.
    let roots = [
        concat!("/ro", "ot/"),
        concat!("/ho", "me/"),
        concat!("/wo", "rk/"),
    ];
    let mut matches = Vec::new();
    for ending in [
        ".rs", ".md", ".toml", ".mod", ".sh", ".proto", ".yaml", ".yml", "run",
    ] {
        for Source { path, text } in tree::sources(ending)? {
            let is_match = |line: &str| roots.iter().any(|root| contains_path_below(line, root));
            matches.extend(find(&path, &text, is_match));
        }
    }
    assert!(
        matches.is_empty(),
        "absolute paths of a developer machine:\n{matches:#?}"
    );
    Ok(())
}

/// True if the line contains an absolute path below `root`. A longer path that only contains the
/// same folder name does not count.
fn contains_path_below(line: &str, root: &str) -> bool {
    line.match_indices(root).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        !before.is_some_and(|c| c.is_alphanumeric() || "./_-}".contains(c))
    })
}

/// `test = false` saves the time to link a program without tests. A test that is added later would never run.
#[test]
fn no_test_is_in_a_target_whose_tests_are_turned_off() -> Result<()> {
    let sources = tree::sources(".rs")?;
    for manifest in tree::sources("/Cargo.toml")? {
        let folder = manifest.path.trim_end_matches("Cargo.toml");
        let sections = manifest.text.split("\n\n");
        for section in sections.filter(|section| section.contains("\ntest = false")) {
            let is_library = section.contains("[lib]");
            let mut lines = section.lines();
            let program = lines.find_map(|line| line.strip_prefix("path = "));
            let program = program.unwrap_or("src/main.rs").trim_matches('"');
            let main = format!("{folder}{program}");
            let has_modules = sources
                .iter()
                .any(|file| file.path == main && file.text.contains("\nmod "));
            let target = format!(
                "{folder}{}",
                if is_library || has_modules {
                    "src/"
                } else {
                    program
                }
            );
            for Source { path, text } in
                sources.iter().filter(|file| file.path.starts_with(&target))
            {
                let has_tests = text.contains("#[test]") || text.contains("#[tokio::test");
                assert!(
                    !has_tests,
                    "{path}: remove `test = false` from {}",
                    manifest.path
                );
            }
        }
    }
    Ok(())
}

#[test]
fn the_options_of_an_open_rocksdb_never_change() -> Result<()> {
    let reason = "it can lose a table; see store/member/mvcc/src/db/tuning.rs";
    forbid(
        &[".set_options(", ".set_options_cf("],
        reason,
        &["store"],
        &[],
    )
}

/// One store could take all permits of a plain semaphore.
#[test]
fn what_stores_share_is_a_fair_pool() -> Result<()> {
    let with_own_limit = [
        // Its queues are served in turn.
        "store/member/logins/src/hashing_queues.rs",
        // Only peers and the host use these.
        "store/member/raft/src/corruption/hasher.rs",
        "store/member/raft/src/handler/appends.rs",
        "store/member/raft/src/handler/requests.rs",
        // A request has a permit of the pool for writes or for lease calls before it gets here.
        "store/member/raft/src/requests/propose.rs",
        "store/member/raft/src/start/consensus.rs",
        "store/member/raft/src/storage/raft_budget.rs",
    ];
    let crates = [
        "store/member/api/src",
        "store/member/logins/src",
        "store/member/wire/src",
        "store/member/raft/src",
        "store/member/watch/src",
    ];
    forbid(
        &["Semaphore::"],
        "use mainstay_admission::FairPool",
        &crates,
        &with_own_limit,
    )
}
