//! Config files as people write them. `tests/wire` compares such files with etcd.

use super::super::tests::settings;
use super::*;
use crate::flags::name;
use crate::settings::LogOutput;

fn read(text: &str) -> Result<Values, String> {
    super::read(text.as_bytes())
}

fn from_file(text: &str) -> Result<crate::settings::Settings, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("etcd.yaml");
    std::fs::write(&path, text).unwrap();
    settings(
        &["--config-file", path.to_str().unwrap(), "--name=other"],
        &[],
    )
}

#[test]
fn a_file_replaces_the_flags_and_an_ignored_flag_causes_a_warning() {
    let settings = from_file(
        "name: infra1\n\
             data-dir: /var/lib/x\n\
             heartbeat-interval: 200\n\
             election-timeout: 2000\n\
             watch-progress-notify-interval: 5000000000\n\
             grpc-keepalive-interval: 1h\n\
             auto-compaction-retention: 2\n\
             listen-client-urls: http://127.0.0.1:1,http://127.0.0.1:2\n\
             advertise-client-urls: http://127.0.0.1:1\n\
             log-outputs: [stderr, /tmp/x.log]\n\
             initial-cluster: infra1=http://localhost:2380\n\
             pre-vote: false\n\
             snapshot-count:\n\
             nmae: x\n",
    )
    .unwrap();
    assert_eq!(settings.name, "infra1");
    assert_eq!(settings.heartbeat.as_millis(), 200);
    assert_eq!(settings.watch_progress_interval.as_secs(), 5);
    assert_eq!(settings.keepalive.interval.as_secs(), 3600);
    assert_eq!(settings.listen_client.len(), 2);
    assert_eq!(settings.log.outputs.len(), 2);
    assert_eq!(settings.snapshot_count, 10_000);
    assert!(!settings.pre_vote);
    let warnings = &settings.log.warnings;
    assert!(
        warnings.contains(&"--config-file: unrecognized key nmae (did you mean name?)".to_owned())
            && warnings.contains(&"--name is ignored: --config-file replaces it".to_owned()),
        "{warnings:?}"
    );
}

#[test]
fn keys_in_sections_are_mapped_to_flags() {
    let values = read(
        "client-transport-security:\n  cert-file: /c\n  client-cert-auth: true\n\
             peer-transport-security:\n  cert-file: /p\n  allowed-cn: [a, b]\n\
             discovery-config:\n  token: t\n  client:\n    endpoints: [http://a:1]\n    \
             secure: {cacert: /ca}\n",
    )
    .unwrap();
    assert_eq!(values.text(find("cert-file").unwrap()), "/c");
    assert!(values.boolean(name::CLIENT_CERT_AUTH));
    assert_eq!(values.text(find("peer-cert-file").unwrap()), "/p");
    assert_eq!(values.text(find("peer-cert-allowed-cn").unwrap()), "a,b");
    assert_eq!(values.text(find("discovery-token").unwrap()), "t");
    assert_eq!(
        values.text(find("discovery-endpoints").unwrap()),
        "http://a:1"
    );
    assert_eq!(values.text(find("discovery-cacert").unwrap()), "/ca");
    assert!(values.warnings.is_empty(), "{:?}", values.warnings);
}

#[test]
fn yaml_is_read_like_in_etcd() {
    let values = read(
        "\u{feff}Name: infra1\npre-vote: off\nquota-backend-bytes: 8e9\nmax-snapshots: 10.0\n\
             snapshot-count: 20_000\ncert-file: /nonexistent\n---\nname: other\n",
    )
    .unwrap();
    assert_eq!(values.text(find("name").unwrap()), "infra1");
    assert!(!values.boolean(name::PRE_VOTE) && values.is_set(find("pre-vote").unwrap()));
    assert_eq!(
        values.text(find("quota-backend-bytes").unwrap()),
        "8000000000"
    );
    assert_eq!(values.text(find("max-snapshots").unwrap()), "10");
    assert_eq!(values.unsigned(name::SNAPSHOT_COUNT), 20_000);
    assert_eq!(values.text(find("cert-file").unwrap()), "");
    let warning =
        "unrecognized key cert-file (it is client-transport-security.cert-file in a file)";
    assert!(
        values.warnings[0].contains(warning),
        "{:?}",
        values.warnings
    );
}

#[test]
fn unusual_spellings_keep_their_meaning() {
    for (text, name) in [
        ("name: no", "no"),
        ("name: 007", "007"),
        ("name: 1_0", "1_0"),
        ("name: 1e999", "1e999"),
        ("x: &x [12e345, .nan]\ny: *x\nname: -2e400", "-2e400"),
        ("name: !custom a", "a"),
        ("name: !!str 1.0", "1.0"),
        ("name:\ta\t# remark", "a"),
        ("name: a\nlog-outputs: [\nstderr,\n]", "a"),
        ("{\n\t\"name\":\"a\\/b\"\n}", "a/b"),
        ("%YAML 1.1\n---\nname: a\n...\n", "a"),
        ("name: a\n---\n[unfinished", "a"),
    ] {
        assert_eq!(read(text).expect(text).text(find("name").unwrap()), name);
    }
}

#[test]
fn the_error_names_the_invalid_key() {
    for (text, part) in [
        ("heartbeat-interval: fast", "flag -heartbeat-interval"),
        (
            "heartbeat-interval: [1]",
            "heartbeat-interval: is not a valid value",
        ),
        ("name: {a: b}", "name: is not a valid value"),
        (
            "peer-transport-security: x",
            "peer-transport-security: is not a mapping",
        ),
        ("<<: a", "<< needs a mapping"),
        ("<<: [{name: a}, b]", "<< needs a mapping"),
        ("name: *nowhere", "unknown value at line 1"),
        ("a: &a [*a]", "line 1"),
        ("- a", "not a mapping of settings"),
        ("a: b: c", "line 1"),
        ("[1]: a", "not a string"),
    ] {
        let error = from_file(text).unwrap_err();
        assert!(error.starts_with("--config-file /"), "{error}");
        assert!(error.contains(part), "{text}: {error}");
    }
    let no_file = settings(&["--config-file=/nonexistent/x"], &[]).unwrap_err();
    assert!(
        no_file.starts_with("--config-file /nonexistent/x: "),
        "{no_file}"
    );
    let by_variable = settings(&[], &[("ETCD_CONFIG_FILE", "/nonexistent/y")]).unwrap_err();
    assert!(by_variable.contains("/nonexistent/y"), "{by_variable}");
}

#[test]
fn merge_keys_and_anchors_are_resolved() {
    const ANCHORS: &str = "x-strict: &strict {client-cert-auth: true, trusted-ca-file: &ca ca}\n\
        x-lax: &lax {client-cert-auth: false, cert-file: c}\n\
        x-nested: &nested {<<: *strict}\n";
    for (section, cert_auth, warns) in [
        ("*strict", true, false),
        ("{<<: *strict}", true, false),
        ("{<<: *nested, cert-file: c}", true, false),
        ("{<<: [*strict, *lax]}", true, false),
        ("{<<: [*lax, *strict]}", false, false),
        ("{<<: *lax, <<: *strict}", true, false),
        ("{<<: *strict, client-cert-auth: no}", false, false),
        ("{client-cert-auth: no, <<: *strict}", true, true),
        (
            "{<<: {client-cert-auth: on}, trusted-ca-file: *ca}",
            true,
            false,
        ),
        ("!tag {!!merge <<: *strict}", true, false),
    ] {
        let values = read(&format!("{ANCHORS}client-transport-security: {section}")).unwrap();
        assert_eq!(
            values.boolean(name::CLIENT_CERT_AUTH),
            cert_auth,
            "{section}"
        );
        assert_eq!(
            values.text(find("trusted-ca-file").unwrap()),
            "ca",
            "{section}"
        );
        let is_replaced = |warning: &String| warning.contains("more than once");
        assert_eq!(values.warnings.iter().any(is_replaced), warns, "{section}");
    }
    let values = read("a: &x 1\nb: &x 2\nname: *x\nc: &y 3").unwrap();
    assert_eq!(values.text(find("name").unwrap()), "2");
    let values = read("x: &x {name: a, max-txn-ops: 7}\n<<: *x\nname: b").unwrap();
    assert_eq!(
        (
            values.text(find("name").unwrap()),
            values.text(find("max-txn-ops").unwrap())
        ),
        ("b", "7")
    );
}

#[test]
fn a_repeated_key_has_the_value_that_etcd_chooses() {
    for (text, flag, expected) in [
        ("name: a\nname: b", "name", "b"),
        ("name: a\nname:", "name", "default"),
        ("name: a\nName: b", "name", "a"),
        ("Name: b\nname: a", "name", "a"),
        ("max-txn-ops: x\nmax-txn-ops: 5", "max-txn-ops", "5"),
        (
            "peer-transport-security: {cert-file: c}\npeer-transport-security: {key-file: k}",
            "peer-cert-file",
            "",
        ),
    ] {
        let values = read(text).unwrap();
        assert_eq!(values.text(find(flag).unwrap()), expected, "{text}");
        assert!(values.warnings[0].contains("more than once"), "{text}");
    }
}

#[test]
fn values_that_only_a_file_may_have_mean_the_default() {
    let settings = from_file(
        "discovery-fallback: 'proxy'\nv2-deprecation: not-yet\ncors: ''\nhost-whitelist: \"\"\n\
         log-outputs: []\ninitial-cluster-state: ''\nmax-concurrent-streams: 0\n\
         self-signed-cert-validity: 0\npeer-transport-security: {auto-tls: true, ca-file: ''}\n\
         listen-peer-urls: https://127.0.0.1:2\n\
         listen-client-urls: http://127.0.0.1:1\nraft-read-timeout: long\n1: one\n",
    )
    .unwrap();
    let no_origin = mainstay_api::AllowList::Only([].into());
    assert_eq!(settings.access.origins, no_origin);
    assert_eq!(settings.access.hosts, mainstay_api::AllowList::All);
    assert_eq!(settings.log.outputs, [LogOutput::Stderr]);
    assert_eq!(settings.max_concurrent_streams, u32::MAX);
    assert_eq!(settings.advertise_client_urls, ["http://localhost:2379"]);
    assert!(!settings.join);
    for empty in ["", "# nothing", "---\n", "{}", "---\n---\nname: a"] {
        assert_eq!(from_file(empty).unwrap().name, "default");
    }
}

#[test]
fn a_duration_is_any_number_of_nanoseconds() {
    for (text, seconds) in [("5e9", 5), ("5_000_000_000", 5), ("5s", 5), ("-1", 0)] {
        let values = read(&format!("corrupt-check-time: {text}")).unwrap();
        assert_eq!(values.duration(name::CORRUPT_CHECK_TIME).as_secs(), seconds);
    }
}

#[test]
fn what_a_security_section_cannot_apply_stops_the_start() {
    for (text, part) in [
        (
            "client-transport-security: {client-cert-auht: true}",
            "client-cert-auth, ",
        ),
        (
            "client-transport-security: {crl-file: f}",
            "security.crl-file",
        ),
        (
            "peer-transport-security: {peer-trusted-ca-file: f}",
            "remove it",
        ),
        (
            "x: &x {ca-file: f}\npeer-transport-security: {<<: *x}",
            "security.ca-file",
        ),
        (
            "peer-transport-security: {tls: {auto-tls: true}}",
            "security.tls",
        ),
        ("peer-transport-security: {allowed-cn: ['a, Inc']}", "comma"),
        ("peer-transport-security: {allowed-hostname: ['']}", "empty"),
        ("discovery-config: {client: {secure: {ca: f}}}", "secure.ca"),
        ("discovery-config: {client: {auth: {user: u}}}", "auth.user"),
        ("ClientTLSInfo: {ClientCertAuth: true}", "crlfile"),
    ] {
        let error = from_file(text).unwrap_err();
        assert!(error.contains(part), "{text}: {error}");
    }
}

#[test]
fn restrictions_that_have_no_flag_in_etcd_apply() {
    let https = "listen-client-urls: https://127.0.0.1:1\nClientTLSInfo: {CRLFile: crl}\n\
        client-transport-security:\n  cert-file: c\n  key-file: k\n  allowed-cn: [a, b]\n";
    let tls = from_file(&format!("{https}  trusted-ca-file: ca\n"))
        .unwrap()
        .client_tls
        .unwrap();
    assert_eq!(tls.policy.allowed_cns, ["a", "b"]);
    let crate::settings::TlsCertificate::Files(files) = tls.certificate else {
        panic!("expected files");
    };
    assert_eq!(files.crl, Some("crl".into()));
    assert!(
        from_file(https)
            .unwrap_err()
            .contains("needs --trusted-ca-file")
    );
    assert_eq!(
        read("peer-crl-file: f")
            .unwrap()
            .text(find("peer-crl-file").unwrap()),
        "f"
    );
}

#[test]
fn encodings_and_line_ends_do_not_matter() {
    let text = "\u{feff}name: é\r\nclient-transport-security:\r\n  client-cert-auth: Yes\r\n";
    let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for bytes in [text.as_bytes(), &little, &big] {
        let values = super::read(bytes).unwrap();
        assert!(
            values.text(find("name").unwrap()) == "é" && values.boolean(name::CLIENT_CERT_AUTH)
        );
    }
    assert!(super::read(&little[..9]).is_err());
    for latin1 in [
        &b"name: a\n# caf\xe9\n"[..],
        b"name: a\ndata-dir: caf\xe9s\n",
    ] {
        let error = super::read(latin1).unwrap_err();
        assert!(error.contains("save it as UTF-8"), "{error}");
    }
}

#[test]
fn the_file_of_the_debian_package_is_valid_with_and_without_its_examples() {
    let text = std::fs::read_to_string("../../deploy/debian/mainstay.yaml").unwrap();
    let is_prose = |line: &&str| line.starts_with("# ") && !line.starts_with("#  ");
    let examples = text.lines().filter(|line| !is_prose(line));
    let examples = Vec::from_iter(examples.map(|line| line.trim_start_matches('#'))).join("\n");
    for (text, members) in [(text.clone(), 1), (examples, 3)] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let flag = format!("--config-file={}", file.path().display());
        let settings = crate::flags::tests::settings(&[&flag], &[]).unwrap();
        assert_eq!(settings.initial_cluster.len(), members);
        assert_eq!(settings.log.warnings, [""; 0]);
    }
}

#[test]
fn keys_of_old_samples_cause_a_warning_and_yield_to_the_new_keys() {
    for (keys, auth, ca) in [
        ("peer-client-cert-auth: true", "true", ""),
        ("peer-client-cert-auth: false", "false", ""),
        (
            "client-cert-auth: true, peer-client-cert-auth: false",
            "true",
            "",
        ),
        (
            "peer-client-cert-auth: false, client-cert-auth: true",
            "true",
            "",
        ),
        ("ca-file: old, trusted-ca-file: new", "false", "new"),
    ] {
        let values =
            super::read(format!("peer-transport-security: {{{keys}}}").as_bytes()).unwrap();
        assert_eq!(
            values.text(find("peer-client-cert-auth").unwrap()),
            auth,
            "{keys}"
        );
        assert_eq!(
            values.text(find("peer-trusted-ca-file").unwrap()),
            ca,
            "{keys}"
        );
        assert!(values.warnings[0].contains("is an old key"), "{keys}");
    }
}
