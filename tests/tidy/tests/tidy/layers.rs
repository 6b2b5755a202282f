//! Inside the crates at the front of a member, no import points upwards.

use anyhow::{Context, Result};
use mainstay_tidy::tree::{self, Source};

use crate::sources::without_unit_tests;

/// The modules of each crate in `store/member`. A module may use only those after it. `lib` is the root of the crate.
const ORDERS: [(&str, &str); 4] = [
    (
        "api",
        "lib fuzzing serve not_ready http gateway dispatch services request_log load store_limits index_limit \
         context audit meter member_feed metrics metadata spans outcome check header rights limits error",
    ),
    (
        "logins",
        "lib throttle passwords jwt credentials hashing_queues leaky_buckets password_cost refusals right_passwords \
         wrong_passwords limits error",
    ),
    (
        "wire",
        "lib http json websocket grpc metrics socket write_buffer budget shorten limits error",
    ),
    (
        "admission",
        "lib turns share memory bucket fair_pool gauge refusals store_limit limits",
    ),
];

fn is_in_name(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// The first name of `a::b`, or of each path in `{a::b, c}`.
fn first_names(path: &str) -> Vec<&str> {
    let first = |rest: &'_ str| {
        rest.trim_start()
            .split(|it| !is_in_name(it))
            .next()
            .map(str::len)
    };
    let mut starts = vec![usize::from(path.starts_with('{'))];
    let mut depth = 0;
    for (at, letter) in path.char_indices() {
        depth += i32::from(letter == '{') - i32::from(letter == '}');
        match (depth, letter) {
            (0, _) => break,
            (1, ',') => starts.push(at + 1),
            _ => {}
        }
    }
    let name = |start: usize| Some(&path[start..].trim_start()[..first(&path[start..])?]);
    starts
        .into_iter()
        .filter_map(name)
        .filter(|it| !it.is_empty())
        .collect()
}

/// The first names of all paths that begin at the root of the crate. `depth` is 1 for a file next to `lib.rs`.
fn names_from_root(code: &str, depth: usize) -> Vec<String> {
    let lines = code.lines().filter(|it| !it.trim_start().starts_with("//"));
    let code = Vec::from_iter(lines).join("\n");
    let code = code.replace(&"super::".repeat(depth), "crate::");
    let paths = code.split("crate::").skip(1);
    paths.flat_map(first_names).map(str::to_owned).collect()
}

/// The module from which the root exports this name. A name that it does not export is its own.
fn origin<'a>(name: &str, root: &'a str) -> &'a str {
    let mut exports = root
        .split("pub use ")
        .skip(1)
        .filter_map(|it| it.split_once(';'));
    let export = exports.find(|(path, _)| path.split(|it| !is_in_name(it)).any(|it| it == name));
    export.map_or("lib", |(path, _)| first_names(path)[0])
}

#[test]
fn all_spellings_of_an_import_are_found() {
    let code = "use crate::{a::{X, Y}, b, Z as W};\n// crate::no\nuse super::c::D;\nlet e = crate::e::f();";
    assert_eq!(names_from_root(code, 1), ["a", "b", "Z", "c", "e"]);
    assert_eq!(names_from_root(code, 2), ["a", "b", "Z", "e"]);
    assert_eq!(origin("Z", "pub use m::{Y, Z};"), "m");
    assert_eq!(origin("Own", "pub use m::{Y, Z};\npub struct Own;"), "lib");
}

#[test]
fn no_import_points_upwards() -> Result<()> {
    let sources = tree::sources(".rs")?;
    let mut upwards = Vec::new();
    for (name, order) in ORDERS {
        let folder = format!("store/member/{name}/src/");
        let rank = |module: &str| order.split_whitespace().position(|it| it == module);
        let root = sources
            .iter()
            .find(|it| it.path == folder.clone() + "lib.rs");
        let root = root.with_context(|| format!("{folder} has no lib.rs"))?;
        for Source { path, text } in sources.iter().filter(|it| !it.path.ends_with("/tests.rs")) {
            let Some(file) = path.strip_prefix(&folder) else {
                continue;
            };
            let module = file.split(['/', '.']).next().unwrap_or_default();
            let own = rank(module).with_context(|| format!("add {path} to ORDERS"))?;
            for used in names_from_root(&without_unit_tests(text), file.split('/').count()) {
                let other = rank(&used).or_else(|| rank(origin(&used, &root.text)));
                if other.is_some_and(|other| other < own) {
                    upwards.push(format!("{path} uses {used}"));
                }
            }
        }
    }
    assert!(upwards.is_empty(), "imports point upwards: {upwards:#?}");
    Ok(())
}
