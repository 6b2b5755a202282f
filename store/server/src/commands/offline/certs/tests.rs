use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use clap::Parser;

use crate::commands::{Command, CommandLine};

fn certs(dir: &Path, flags: &[&str]) -> Result<(), String> {
    let line = ["mainstay", "certs", "--dir", dir.to_str().unwrap()];
    let line = CommandLine::try_parse_from(line.iter().chain(flags));
    let Command::Certs(arguments) = line.map_err(|error| error.to_string())?.command else {
        panic!("another command");
    };
    super::run(&arguments).map_err(|error| format!("{error:#}"))
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

fn with_one_member() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let flags = [
        "--member=m1=10.0.0.1,[fd00::1],M1.example.com.",
        "--client=root",
    ];
    certs(dir.path(), &flags).unwrap();
    dir
}

#[test]
fn only_the_owner_can_read_keys() {
    let dir = with_one_member();
    let files = files(dir.path());
    assert_eq!(files.len(), 4 + 6 + 3);
    let is_key = |path: &&PathBuf| path.extension().unwrap() == "key";
    for key in files.keys().filter(is_key) {
        assert_eq!(key.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn a_renewal_in_a_wrong_directory_creates_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let wrong = dir.path().join("typo");
    let error = certs(&wrong, &["--client=app", "--renew"]).unwrap_err();
    assert!(error.contains("nothing to renew"), "{error}");
    assert!(!wrong.exists());
}

#[test]
fn a_second_run_keeps_the_cas_and_replaces_only_on_request() {
    let dir = with_one_member();
    let before = files(dir.path());
    let error = certs(dir.path(), &["--client=root"]).unwrap_err();
    assert!(error.contains("--renew"), "{error}");
    let moved = certs(dir.path(), &["--client=app", "--member=m1=10.0.0.9"]).unwrap_err();
    assert!(moved.contains("lacks 10.0.0.9"), "{moved}");
    certs(
        dir.path(),
        &[
            "--client=app",
            "--client=root",
            "--member=m1=[fd00::1],M1.example.com.",
        ],
    )
    .unwrap();
    let with_app = files(dir.path());
    assert_eq!(with_app.len(), before.len() + 3);
    assert!(before.iter().all(|(path, old)| with_app[path] == *old));

    certs(dir.path(), &["--client=app", "--client=root", "--renew"]).unwrap();
    let after = files(dir.path());
    let changed = before.iter().filter(|(path, old)| after[*path] != **old);
    let changed = Vec::from_iter(changed.map(|(path, _)| path.strip_prefix(dir.path()).unwrap()));
    assert_eq!(
        changed,
        ["clients/root/client.crt", "clients/root/client.key"].map(Path::new)
    );
    let ca_of = |client: &str| &after[&dir.path().join(client).join("ca.crt")];
    assert_eq!(ca_of("clients/app"), ca_of("ca"));
}

#[test]
fn wrong_names_and_hosts_are_refused_before_anything_is_written() {
    let dir = tempfile::tempdir().unwrap();
    for (flags, expected) in [
        (&[][..], "--member"),
        (&["--member=m1"], "m1=10.0.0.1"),
        (&["--member=m1="], "not a host name"),
        (&["--member=m1=https://a:2380"], "without scheme and port"),
        (&["--member=m1=10.0.0.256"], "not a host name"),
        (&["--member=m1=0.0.0.0"], "nobody connects"),
        (&["--member=m1=a,m2=b"], "repeat --member"),
        (&["--member=m1=a", "--member=m1=b"], "twice"),
        (&["--client=a", "--nameless-client=a"], "twice"),
        (&["--client=../root"], "dot"),
        (&["--nameless-client=../root"], "dot"),
        (&["--client=a/b"], "slash"),
        (&["--client=a,b"], "repeat the flag"),
        (&["--client=a", "--days=0"], "--days"),
    ] {
        let error = certs(dir.path(), flags).unwrap_err();
        assert!(error.contains(expected), "{flags:?}: {error}");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}

#[test]
fn a_damaged_or_missing_ca_is_never_replaced() {
    type Damage = fn(&Path) -> std::io::Result<()>;
    let damages: [(Damage, &str); 5] = [
        (|ca| fs::remove_dir_all(ca), "no CAs"),
        (|ca| fs::remove_file(ca.join("ca.key")), "ca.key"),
        (|ca| fs::write(ca.join("ca.crt"), ""), "not a certificate"),
        (
            |ca| fs::copy(ca.join("peer-ca.key"), ca.join("ca.key")).map(drop),
            "another key",
        ),
        (
            |ca| fs::copy(ca.join("../clients/root/client.crt"), ca.join("ca.crt")).map(drop),
            "not that of a CA",
        ),
    ];
    for (damage, expected) in damages {
        let dir = with_one_member();
        damage(&dir.path().join("ca")).unwrap();
        let before = files(dir.path());
        let error = certs(dir.path(), &["--client=app"]).unwrap_err();
        assert!(error.contains(expected), "{error}");
        assert_eq!(files(dir.path()), before);
    }
}

#[test]
fn a_ca_that_an_editor_has_saved_still_signs() {
    let dir = with_one_member();
    for (path, bytes) in files(&dir.path().join("ca")) {
        let text = String::from_utf8(bytes).unwrap().replace('\n', "\r\n");
        fs::write(path, format!("\u{feff}{text}")).unwrap();
    }
    certs(dir.path(), &["--client=app"]).unwrap();
}
