//! Each slip beside its lawful neighbour. `tests/wire` starts members with some of them.

use std::fs;

use serde_json::Value;

use crate::flags::tests::settings;

const HTTPS: &str = "listen-client-urls: https://127.0.0.1:1\nclient-transport-security: {cert-file: c, key-file: k}\n";
const MUTUAL: &str = "listen-client-urls: https://127.0.0.1:1\n\
    client-transport-security: {cert-file: c, key-file: k, trusted-ca-file: ca, client-cert-auth: true}\n";

/// `words` are flags and variables. `DIR` has the data of members in `full` and `full2`.
fn start(file: Option<&str>, words: &str) -> Result<(), String> {
    let dir = tempfile::tempdir().unwrap();
    for name in ["full", "full2"] {
        let member = dir.path().join(name).join("member");
        fs::create_dir_all(&member).unwrap();
        fs::write(member.join("identity"), "").unwrap();
    }
    std::os::unix::fs::symlink("full", dir.path().join("link")).unwrap();
    let mut words = words.to_owned();
    let placed = |text: &str| text.replace("$DIR", dir.path().to_str().unwrap());
    if let Some(text) = file {
        fs::write(dir.path().join("c.yaml"), placed(text)).unwrap();
        if !words.contains("c.yaml") {
            words += " --config-file=$DIR/c.yaml";
        }
    }
    let words = placed(&words);
    let (flags, variables): (Vec<_>, Vec<_>) = words
        .split_whitespace()
        .partition(|word| word.starts_with('-'));
    let variables = Vec::from_iter(variables.iter().filter_map(|pair| pair.split_once('=')));
    settings(&flags, &variables).map(drop)
}

fn assert_refused(file: Option<&str>, words: &str, correction: &str) {
    let error = start(file, words).err().unwrap_or_default();
    assert!(error.contains(correction), "{file:?} {words}: {error}");
}

#[test]
fn an_ignored_protection_stops_the_start() {
    const AUTH: &str = "set client-transport-security.client-cert-auth once";
    const CA: &str = "set client-transport-security.trusted-ca-file once";
    for (lines, words, correction) in [
        ("", "--client-cert-auth", AUTH),
        ("", "ETCD_CLIENT_CERT_AUTH=true", AUTH),
        ("", "ETCD_CLIENT_CERT_AUHT=1", AUTH),
        ("", "--trusted-ca-file=ca", CA),
        ("", "--peer-auto-tls", "peer-transport-security.auto-tls"),
        ("", "--client-crl-file=crl", "client-crl-file"),
        ("", "--host-whitelist=a", "host-whitelist"),
        ("", "--enable-grpc-gateway=false", "enable-grpc-gateway"),
        ("", "--tls-min-version=TLS1.3", "tls-min-version"),
        ("cors: '*'", "--cors=http://a", "set cors"),
        (
            "listen-peer-urls: http://0.0.0.0:2",
            "--listen-peer-urls=http://127.0.0.1:2",
            "set listen-peer-urls",
        ),
        ("client-cert-auth: yes", "", AUTH),
        ("trusted_ca_file: ca", "", CA),
        ("client-transport-security.trusted-ca-file: ca", "", CA),
        (
            "client_transport_security: {client-cert-auth: true}",
            "",
            AUTH,
        ),
        ("tls: {trustedCaFile: ca}", "", CA),
        (
            "peer-transport-securty: {allowed-cn: [a]}",
            "",
            "peer-transport-security.allowed-cn",
        ),
        (
            "---\nclient-transport-security: {client-cert-auth: true}",
            "",
            AUTH,
        ),
    ] {
        assert_refused(Some(&format!("{HTTPS}{lines}")), words, correction);
    }
    let replaced_section = format!("client-transport-security: {{trusted-ca-file: ca}}\n{HTTPS}");
    assert_refused(Some(&replaced_section), "", CA);
    assert_refused(Some(MUTUAL), "--trusted-ca-file=other", CA);
    assert_refused(Some(MUTUAL), "--client-cert-allowed-cn=a", "allowed-cn");
    assert_refused(None, "ETCD_CA_FILE=ca", "use --trusted-ca-file");
    let repeated = "--listen-peer-urls=http://0.0.0.0:2,http://127.0.0.1:3 --listen-peer-urls=http://127.0.0.1:3";
    assert_refused(None, repeated, "less protected");
    assert_refused(None, "ETCD_TRUSTED_CA=ca", "use --trusted-ca-file");
    assert_refused(
        None,
        "MAINSTAY_CLIENT_CERT_AUTH=true",
        "ETCD_CLIENT_CERT_AUTH",
    );
}

#[test]
fn an_ignored_place_of_data_stops_the_start() {
    const DATA: &str = "set data-dir once";
    for (file, words, correction) in [
        ("", "--data-dir=$DIR/full", DATA),
        ("", "ETCD_DATA_DIR=$DIR/new", DATA),
        ("data-dir: $DIR/full2", "--data-dir=$DIR/full", DATA),
        ("data_dir: $DIR/full", "", DATA),
        ("dataDir: $DIR/new", "", DATA),
        ("dat-dir: $DIR/new", "", DATA),
        ("ETCD_DATA_DIR: $DIR/new", "", DATA),
        ("data-dir: $DIR/new", "ETCD_DATA_DIR=$DIR/full", DATA),
        (
            "data-dir: $DIR/full",
            "ETCD_CONFIGFILE=$DIR/c.yaml",
            "use --data-dir",
        ),
        (
            "data-dir: $DIR/full",
            "MAINSTAY_CONFIG_FILE=$DIR/c.yaml",
            "use --data-dir",
        ),
        (
            "data-dir: $DIR/full",
            "ETCD_CONFIG_FILE=$DIR/c.yaml --config-file=/dev/null",
            DATA,
        ),
        ("member: {data-dir: $DIR/full}", "", DATA),
        ("data-dir: $DIR/full\ndata-dir: $DIR/new", "", DATA),
        ("Data-Dir: $DIR/full\ndata-dir: $DIR/new", "", DATA),
        (
            "data-dir: $DIR/full",
            "--config=$DIR/c.yaml",
            "use --data-dir",
        ),
        ("", "--wal-dir=$DIR/new", "set wal-dir"),
        ("", "--initial-cluster-state=existing", "empty cluster"),
        (
            "",
            "ETCD_INITIAL_CLUSTER=a=http://a:1,b=http://b:1",
            "empty cluster",
        ),
        ("require_etcd_data: true", "", "empty cluster"),
    ] {
        assert_refused(Some(file), words, correction);
    }
    assert_refused(None, "ETCD_DATADIR=$DIR/full", "ETCD_DATA_DIR");
}

#[test]
fn leftovers_that_change_nothing_are_lawful() {
    for (file, words) in [
        (
            MUTUAL,
            "--client-cert-auth ETCD_TRUSTED_CA_FILE=ca --cert-file=old",
        ),
        (
            MUTUAL,
            "--client-cert-auth=false --cors=http://a ETCD_AUTO_TLS=true",
        ),
        (
            "",
            "ETCD_CLIENT_CERT_AUTH=false ETCD_TRUSTED_CA_FILE= ETCD_AUTO_TLS=false ETCD_DATA_DIR=",
        ),
        (
            "",
            "--name=a --snapshot-count=5 ETCD_PRE_VOTE=x ETCD_PORT=tcp://a:1 --host-whitelist=*",
        ),
        (
            "",
            "--initial-cluster=a=http://a:1 --initial-cluster-state=new --tls-min-version=TLS1.3",
        ),
        ("data-dir: $DIR/new", "--data-dir=$DIR/./new/"),
        ("data-dir: $DIR/full", "ETCD_DATA_DIR=$DIR/full2"),
        (
            MUTUAL,
            "ETCD_CONF_FILE=$DIR/c.yaml --config-file=$DIR/./c.yaml",
        ),
        (
            "data-dir: $DIR/full",
            "--data-dir=$DIR/link --initial-cluster-state=existing",
        ),
        (
            "data-dir: $DIR/full",
            "ETCD_DATA_DIR=$DIR/new ETCD_WAL_DIR=$DIR/new",
        ),
        (
            "data-dir: $DIR/new\ndata_dir: $DIR/new\nclient-cert-auth: false",
            "",
        ),
        (
            "# remark\n---\ndata-dir: $DIR/new\nx-unused: {data-dir: elsewhere}",
            "",
        ),
        (
            "tls: &tls {cert-file: c, key-file: k, trusted-ca-file: ca}\npeer-transport-security: *tls\n\
             listen-peer-urls: https://127.0.0.1:2",
            "",
        ),
    ] {
        assert_eq!(start(Some(file), words), Ok(()), "{file} {words}");
    }
    let of_bitnami = "ETCD_DATA_DIR=$DIR/new ALLOW_NONE_AUTHENTICATION=yes ETCD_ON_K8S=yes ETCD_VOLUME_DIR=/a ETCD_BASE_DIR=/a \
        ETCD_BIN_DIR=/a ETCD_CONF_DIR=/a ETCD_CONF_FILE=/a ETCD_TMP_DIR=/a ETCD_DAEMON_USER=a ETCD_CLUSTER_DOMAIN=a \
        ETCD_CLIENT_CERT_AUTH=false ETCD_PEER_AUTO_TLS=false ETCD_CERT_FILE= ETCD_CA_CERT_FILE=/a MAINSTAY_CERT=c MAINSTAY_KEY=k";
    assert_eq!(start(None, of_bitnami), Ok(()));
}

#[test]
fn tls_settings_need_a_url_that_uses_them() {
    const CLIENT: &str = "--cert-file=c --key-file=k --advertise-client-urls=http://a:1";
    const FILES: &str = "--peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca";
    let peer = format!("{FILES} --listen-peer-urls=http://0.0.0.0:2380");
    const AUTH: &str = "--trusted-ca-file=ca --client-cert-auth";
    const HTTPS: &str = "--listen-client-urls=https://127.0.0.1:1";
    const METRICS: &str = "--listen-metrics-urls=https://127.0.0.1:3";
    const OTHERS: &str = "--initial-cluster=default=http://localhost:2380,b=https://b:1";
    for (words, correction) in [
        (CLIENT.to_owned(), "--listen-client-urls"),
        (AUTH.to_owned(), "--listen-client-urls"),
        ("--auto-tls".to_owned(), "--listen-client-urls"),
        (format!("{CLIENT} {AUTH} {METRICS}"), "--listen-client-urls"),
        (peer.clone(), "--listen-peer-urls"),
        (
            format!("{peer} --data-dir=$DIR/full --initial-advertise-peer-urls=https://a:1"),
            "--listen-peer-urls",
        ),
        (
            format!(
                "{CLIENT} {AUTH} --listen-client-urls=http://0.0.0.0:1 --listen-client-http-urls=https://127.0.0.1:2 --advertise-client-urls=https://a:1"
            ),
            "--listen-client-urls",
        ),
        (
            format!("{peer} {OTHERS} --peer-client-cert-auth"),
            "--listen-peer-urls",
        ),
        (
            format!("{CLIENT} {HTTPS} --client-crl-file=crl"),
            "needs --trusted-ca-file",
        ),
        (
            format!("{HTTPS} --advertise-client-urls=http://a:1 --auto-tls --trusted-ca-file=ca"),
            "needs --cert-file",
        ),
    ] {
        assert_refused(None, &words, correction);
    }
    for words in [
        format!("{CLIENT} {AUTH} {HTTPS},http://127.0.0.1:2"),
        format!("{CLIENT} {METRICS}"),
        format!("{peer} {OTHERS}"),
        format!("{peer} --data-dir=$DIR/full"),
        FILES.to_owned(),
        format!(
            "{FILES} --listen-peer-urls=http://127.0.0.1:2 --initial-advertise-peer-urls=https://a:1"
        ),
        "--auto-tls=false --client-cert-auth=false --cert-file= --peer-trusted-ca-file=".to_owned(),
    ] {
        assert_eq!(start(None, &words), Ok(()), "{words}");
    }
}

#[test]
fn the_flags_and_variables_of_the_products_of_etcds_image_are_accepted() {
    let products =
        fs::read_to_string("../../tests/kubernetes/src/etcd_image/products.yaml").unwrap();
    let products = products
        .replace("$(POD)", "etcd-0")
        .replace("$(NS)", "shop");
    let products: Vec<Value> = serde_saphyr::from_str(&products).unwrap();
    assert_eq!(products.len(), 10);
    for product in &products {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, product["config"].as_str().unwrap_or_default()).unwrap();
        let list = |key: &str| product["container"][key].as_array().into_iter().flatten();
        let words = list("command").chain(list("args")).skip(1);
        let words = Vec::from_iter(words.map(|word| {
            word.as_str()
                .unwrap()
                .replace("/pki/config", file.path().to_str().unwrap())
        }));
        let mut arguments = Vec::from_iter(words.iter().map(String::as_str));
        arguments.push("--check-flags");
        let mut variables = Vec::from_iter(
            list("env").map(|it| (it["name"].as_str().unwrap(), it["value"].as_str().unwrap())),
        );
        variables.extend([
            ("ETCD_IMPORT_ETCD_DATA", "true"),
            ("MAINSTAY_EARLIER_WORKDIR", "/"),
        ]);
        assert_eq!(
            settings(&arguments, &variables).map(drop),
            Ok(()),
            "{}",
            product["name"]
        );
    }
}
