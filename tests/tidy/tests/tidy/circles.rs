//! In some crates, neither files nor folders import each other in a circle.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use mainstay_tidy::tree::{self, Source};

use crate::sources::without_unit_tests;

const FOLDERS: [&str; 2] = ["store/member/apply/src/", "store/member/watch/src/"];

/// Stands for the file `a.rs` among the files of the folder `a`.
const PARENT_FILE: &str = "self";

/// The names of a path. That of the crate's root is empty.
type Path = Vec<String>;

/// A path in the code, as it is written.
struct Mention {
    path: Path,
    /// The name that a `use` gives to it.
    name: Option<String>,
}

/// Names, `::`, and each other sign, without comments and unit tests.
fn tokens(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    for line in without_unit_tests(text).lines() {
        let has_even_quotes = |at: &usize| line[..*at].matches('"').count().is_multiple_of(2);
        let mut slashes = line.match_indices("//").map(|(at, _)| at);
        let end = slashes.find(has_even_quotes).unwrap_or(line.len());
        for letter in line[..end].chars().chain([' ']) {
            match letter.is_alphanumeric() || letter == '_' {
                true => spaced.push(letter),
                false => spaced.extend([' ', letter, ' ']),
            }
        }
    }
    let spaced = spaced.replace(" :  : ", " :: ");
    spaced.split_whitespace().map(str::to_owned).collect()
}

/// Reads `a::b as c` or `a::{b, c::d}` at the start of `rest`.
fn read_tree(rest: &mut &[String], mut path: Path, is_use: bool, found: &mut Vec<Mention>) {
    let skip = |rest: &mut &[String], token: &str| {
        rest.first().is_some_and(|it| it == token) && rest.split_off_first().is_some()
    };
    loop {
        if skip(rest, "{") {
            while !rest.is_empty() && !skip(rest, "}") {
                read_tree(rest, path.clone(), is_use, found);
                skip(rest, ",");
            }
            return;
        }
        path.extend(rest.split_off_first().cloned());
        if !skip(rest, "::") {
            break;
        }
    }
    let name = match is_use && skip(rest, "as") {
        true => rest.split_off_first(),
        false => path.iter().rfind(|it| is_use && *it != "self"),
    };
    let name = name.cloned();
    found.push(Mention { path, name });
}

fn mentions(text: &str) -> Vec<Mention> {
    let tokens = tokens(text);
    let (mut rest, mut found) = (&tokens[..], Vec::new());
    while let [first, second, ..] = rest {
        let is_use = first == "use";
        let is_inline = second == "::" && first.starts_with(char::is_alphabetic);
        rest = &rest[usize::from(is_use || !is_inline)..];
        if is_use || is_inline {
            read_tree(&mut rest, Path::new(), is_use, &mut found);
        }
    }
    found
}

/// The modules of a crate, each with the paths in its file.
struct Modules(BTreeMap<Path, Vec<Mention>>);

impl Modules {
    /// The file names are relative to `src`.
    fn new<'a>(files: impl IntoIterator<Item = (&'a str, &'a str)>) -> Modules {
        let module = |file: &str| {
            let names = file.trim_end_matches(".rs").split('/');
            let names = names.filter(|it| !["lib", "mod"].contains(it));
            names.map(str::to_owned).collect()
        };
        let files = files.into_iter();
        Modules(BTreeMap::from_iter(
            files.map(|(file, text)| (module(file), mentions(text))),
        ))
    }

    /// The module that defines what `path` means in `module`, behind all re-exports. For a path into another crate, that is
    /// the module that imports it.
    fn origin(&self, module: &Path, path: &[String]) -> Path {
        let Some((first, rest)) = path.split_first() else {
            return module.clone();
        };
        let child = [&module[..], std::slice::from_ref(first)].concat();
        match first.as_str() {
            "crate" => self.origin(&Path::new(), rest),
            "super" => self.origin(&module[..module.len().saturating_sub(1)].to_vec(), rest),
            "self" => self.origin(module, rest),
            _ if self.0.contains_key(&child) => self.origin(&child, rest),
            _ => {
                let mut imports = self.0.get(module).into_iter().flatten();
                match imports.find(|it| it.name.as_ref() == Some(first) && it.path[0] != *first) {
                    Some(import) => self.origin(module, &[&import.path, rest].concat()),
                    None => module.clone(),
                }
            }
        }
    }

    /// Each import as one between two entries of a folder. So `a/x.rs` uses `b/y.rs` becomes `a` uses `b`.
    fn imports(&self) -> BTreeSet<(String, String)> {
        let mut imports = BTreeSet::new();
        for (user, mentions) in &self.0 {
            let used = mentions.iter().map(|it| self.origin(user, &it.path));
            for used in used.filter(|used| used != user) {
                let shared = user.iter().zip(&used).take_while(|(a, b)| a == b).count();
                let entry = |path: &Path| {
                    let names = path.iter().map(String::as_str).chain([PARENT_FILE]);
                    Vec::from_iter(names.take(shared + 1)).join("/")
                };
                imports.insert((entry(user), entry(&used)));
            }
        }
        imports
    }

    /// The imports that are part of a circle, or lie between two circles.
    fn circles(&self) -> Vec<String> {
        let mut imports = self.imports();
        loop {
            let (users, used): (BTreeSet<_>, BTreeSet<_>) = imports.iter().cloned().unzip();
            if users == used {
                let describe = |(user, used)| format!("{user} uses {used}");
                return imports.into_iter().map(describe).collect();
            }
            imports.retain(|(from, to)| used.contains(from) && users.contains(to));
        }
    }
}

#[test]
fn no_files_or_folders_import_each_other_in_a_circle() -> Result<()> {
    let sources = tree::sources(".rs")?;
    for folder in FOLDERS {
        tree::ensure_exists(folder)?;
        let files = sources
            .iter()
            .filter_map(|Source { path, text }| Some((path.strip_prefix(folder)?, text.as_str())));
        let circles = Modules::new(files).circles();
        assert!(
            circles.is_empty(),
            "move what these files of {folder} share into a file below them: {circles:#?}"
        );
    }
    Ok(())
}

/// The circles in a crate in which `a.rs` uses `b.rs`.
fn circles_with(b: &str) -> Vec<String> {
    let root = "pub use a::{A, Other as Renamed};\npub use c::C;";
    let files = [
        ("lib.rs", root),
        ("a.rs", "use crate::b::B;"),
        ("b.rs", b),
        ("c.rs", ""),
    ];
    Modules::new(files).circles()
}

#[test]
fn a_circle_is_found_in_each_spelling() {
    for b in [
        "use crate::a::A;",
        "use super::a::A;",
        "use crate::a::*;",
        "use crate::{\n    c::{C, D},\n    a::{self, A},\n};",
        "use crate::{C, A as Mine};",
        "use crate::Renamed;",
        "fn f() -> Vec<crate::a::A> {}",
        "fn f() { get(\"http://host\", crate::A::new()) }",
        "#[cfg(test)]\nmod tests {\n}\nuse crate::A;",
    ] {
        assert_eq!(circles_with(b), ["a uses b", "b uses a"], "{b}");
    }
    let through_root = ["a uses b", "b uses self", "self uses a"];
    assert_eq!(circles_with("use crate::DefinedInRoot;"), through_root);
}

#[test]
fn other_imports_comments_and_unit_tests_are_no_circle() {
    for b in [
        "use crate::{C, c::a};",
        "use other::{a, a::A};\nfn f() { a::g() }",
        "use other::other;\nfn f() { other::g() }",
        "/// See [`crate::A`].\nfn f() {} // crate::a::A",
        "#[cfg(test)]\nmod tests {\n    use crate::A;\n}",
    ] {
        assert_eq!(circles_with(b), [""; 0], "{b}");
    }
}

#[test]
fn circles_inside_and_between_folders_are_found() {
    let circles = |texts: [&'static str; 4]| {
        let files = ["a.rs", "a/x.rs", "a/y.rs", "b.rs"].into_iter().zip(texts);
        Modules::new(files).circles()
    };
    let siblings = ["a/x uses a/y", "a/y uses a/x"];
    let of_x = "use super::y::Y;";
    assert_eq!(circles(["", of_x, "use crate::a::x::X;", ""]), siblings);
    assert_eq!(circles(["use x::X;", of_x, "use super::X;", ""]), siblings);
    assert_eq!(
        circles(["fn f() { x::g() }", "use super::A;", "", ""]),
        ["a/self uses a/x", "a/x uses a/self"]
    );
    assert_eq!(
        circles(["", "use super::super::b::B;", "", "use crate::a::y::Y;"]),
        ["a uses b", "b uses a"]
    );
    let layers = ["use x::X;", of_x, "use crate::b::B;", ""];
    assert_eq!(circles(layers), [""; 0]);
}
