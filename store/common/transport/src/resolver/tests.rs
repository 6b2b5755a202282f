//! Resolves names while name servers are silent, slow or failing, and while the settings change.

mod network;

use hickory_resolver::proto::rr::RecordType::{A, AAAA, PTR};
use hickory_resolver::proto::rr::rdata;
use mainstay_network::name_server::record;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use super::*;
use network::{Network, resolv_conf};

/// Less than the timeout of a query in these tests.
const LIMIT: Duration = Duration::from_secs(20);
const ALL: &[RecordType] = &[A, AAAA, PTR];

async fn within_limit<T>(work: impl Future<Output = T>) -> T {
    let result = timeout(LIMIT, work).await;
    result.expect("the resolver waits for a silent name server")
}

/// The addresses, or the error.
async fn resolve(network: &Network, name: &str) -> String {
    match within_limit(network.resolver.lookup(name)).await {
        Ok(found) => Vec::from_iter(found.iter().map(IpAddr::to_string)).join(" "),
        Err(error) => error.to_string(),
    }
}

/// On a busy machine, a lookup can return the previous answer before the new one arrives.
async fn wait_for_answer(network: &Network, name: &str, expected: &str) {
    within_limit(async {
        while resolve(network, name).await != expected {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn addresses_and_the_hosts_file_need_no_query() {
    let hosts = b"10.0.0.1 four my_db # old\n# \xff\nfd00::1\tSix.test\nbad line\n10.0.0.2 my_db";
    let network = Network::start(1, hosts, "a.test");
    for (name, expected) in [
        ("10.1.2.3", "10.1.2.3"),
        ("::1", "::1"),
        ("LocalHost", "127.0.0.1 ::1"),
        ("FOUR", "10.0.0.1"),
        ("six.test.", "fd00::1"),
        ("my_db", "10.0.0.1 10.0.0.2"),
    ] {
        assert_eq!(resolve(&network, name).await, expected);
    }
    for (name, address) in [("four", "10.0.0.1"), ("*.test", "fd00::1")] {
        let (names, address) = (["unknown", name].map(String::from), address.parse());
        assert!(network.resolver.has_address(&names, address.unwrap()).await);
    }
    assert_eq!(network.zones[0].borrow().queries, 0);
    assert!(
        resolve(&network, "old")
            .await
            .contains("old does not resolve")
    );
}

#[tokio::test]
async fn changes_of_both_files_take_effect() {
    let network = Network::start(2, b"10.0.0.1 db", "a.test");
    network.set(0, "db.a.test.", &["10.0.0.3"]);
    network.set(1, "db.b.test.", &["10.0.0.4"]);
    assert_eq!(resolve(&network, "db").await, "10.0.0.1");
    network.replace("hosts", "10.0.0.2 db");
    wait_for_answer(&network, "db", "10.0.0.2").await;
    network.replace("hosts", "");
    wait_for_answer(&network, "db", "10.0.0.3").await;
    network.replace("resolv.conf", &resolv_conf(2..=2, "b.test"));
    wait_for_answer(&network, "db", "10.0.0.4").await;
}

#[tokio::test]
async fn the_search_list_is_used_as_by_the_c_library() {
    let network = Network::start(1, b"", "a.test b.test");
    let conf = "\u{feff}nameserver 127.0.0.1\r\ndomain c.test\r\nsearch a.test b.test\r\noptions ndots:2\r\n";
    network.replace("resolv.conf", conf);
    for (name, address) in [
        ("x.y.", "10.0.0.9"),
        ("x.y.a.test.", "10.0.0.1"),
        ("x.y.z.", "10.0.0.2"),
        ("x.y.z.a.test.", "10.0.0.9"),
        ("my_db.b.test.", "10.0.0.3"),
        ("six.a.test.", "fd00::1"),
        ("six.b.test.", "10.0.0.9"),
        ("other.c.test.", "10.0.0.9"),
    ] {
        network.set(0, name, &[address]);
    }
    for (name, expected) in [
        ("x.y", "10.0.0.1"),
        ("x.y.", "10.0.0.9"),
        ("x.y.z", "10.0.0.2"),
        ("my_db", "10.0.0.3"),
        ("six", "fd00::1"),
        (
            "other",
            "other does not resolve: the name servers have no record of it",
        ),
    ] {
        wait_for_answer(&network, name, expected).await;
    }
}

#[tokio::test]
async fn localhost_and_addresses_need_no_files() {
    let dir = tempfile::tempdir().unwrap();
    let resolver = Resolver::new(Sources {
        hosts: dir.path().join("hosts"),
        resolv_conf: dir.path().join("resolv.conf"),
        port: 0,
    });
    let resolver = resolver.unwrap();
    for name in ["localhost", "127.0.0.1"] {
        assert_eq!(resolver.lookup(name).await.unwrap()[0], Ipv4Addr::LOCALHOST);
    }
}

#[tokio::test]
async fn a_silent_record_type_does_not_hide_the_other() {
    for (held, expected) in [(AAAA, "10.0.0.1"), (A, "fd00::1")] {
        let network = Network::start(1, b"10.0.0.9 db", "a.test");
        network.set(0, "db.a.test.", &["10.0.0.1", "fd00::1"]);
        network.hold(0, &[held]);
        let conf = resolv_conf(1..=1, "a.test") + "options timeout:1 attempts:1";
        network.replace("resolv.conf", &conf);
        // The hosts file hides the name until the short timeout applies.
        network.replace("hosts", "");
        wait_for_answer(&network, "db", expected).await;
        network.hold(0, &[]);
        wait_for_answer(&network, "db", "10.0.0.1 fd00::1").await;
    }
}

#[tokio::test]
async fn a_failing_search_domain_keeps_its_last_answer() {
    let network = Network::start(1, b"", "a.test b.test");
    network.set(0, "db.a.test.", &["10.0.0.1"]);
    assert_eq!(resolve(&network, "db").await, "10.0.0.1");
    network.zones[0].send_modify(|zone| zone.failing = Some("a.test.".parse().unwrap()));
    for _ in 0..2 {
        let found = within_limit(network.resolver.addresses("db", LIMIT)).await;
        assert_eq!(found.unwrap().list, [Ipv4Addr::new(10, 0, 0, 1)]);
    }
}

#[tokio::test]
async fn one_working_name_server_of_three_is_enough() {
    for working in 0..3 {
        let network = Network::start(3, b"", "a.test b.test c.test");
        network.set(working, "db.b.test.", &["10.0.0.1"]);
        network.set(working, "db.c.test.", &["10.0.0.2"]);
        network.hold((working + 1) % 3, ALL);
        network.zones[(working + 2) % 3].send_modify(|zone| zone.failing = Some(Name::root()));
        assert_eq!(resolve(&network, "db").await, "10.0.0.1");
    }
}

#[tokio::test]
async fn a_later_server_that_lacks_the_name_does_not_overrule_a_slow_one() {
    let network = Network::start(2, b"", "a.test");
    network.set(0, "db.test.", &["10.0.0.1"]);
    network.hold(0, ALL);
    let release = async {
        let mut second = network.zones[1].subscribe();
        drop(second.wait_for(|zone| zone.queries >= 2).await);
        sleep(PATIENCE).await;
        network.hold(0, &[]);
    };
    let (found, ()) = tokio::join!(resolve(&network, "db.test."), release);
    assert_eq!(found, "10.0.0.1");
}

#[tokio::test]
async fn the_last_answer_is_used_until_a_server_gives_another() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let local = listener.local_addr().unwrap();
    let network = Network::start(1, b"", "a.test");
    network.set(0, "db.a.test.", &["127.0.0.1"]);
    assert_eq!(resolve(&network, "db").await, "127.0.0.1");
    network.set(0, "db.a.test.", &["127.0.0.9"]);

    network.zones[0].send_modify(|zone| zone.failing = Some(Name::root()));
    assert_eq!(resolve(&network, "db").await, "127.0.0.1");
    assert!(
        resolve(&network, "new")
            .await
            .contains("new does not resolve")
    );
    network.hold(0, ALL);
    let connected = within_limit(network.resolver.connect("db", local.port())).await;
    assert_eq!(connected.unwrap().peer_addr().unwrap(), local);
    let names = ["unknown", "*.a.test", "db"].map(String::from);
    assert!(within_limit(network.resolver.has_address(&names, local.ip())).await);

    network.zones[0].send_modify(|zone| (zone.failing, zone.held) = (None, Vec::new()));
    wait_for_answer(&network, "db", "127.0.0.9").await;
    network.set(0, "db.a.test.", &[]);
    let denied = "db does not resolve: the name servers have no record of it";
    wait_for_answer(&network, "db", denied).await;
    assert!(!network.resolver.has_address(&names, local.ip()).await);
}

#[tokio::test]
async fn an_answer_that_comes_after_the_caller_gave_up_is_not_lost() {
    let network = Network::start(1, b"", "a.test");
    network.set(0, "db.test.", &["10.0.0.1"]);
    network.hold(0, ALL);
    let mut zone = network.zones[0].subscribe();
    tokio::select! {
        found = resolve(&network, "db.test.") => panic!("no answer was sent: {found}"),
        _ = zone.wait_for(|zone| zone.queries >= 2) => {}
    }
    // The server answers the waiting queries before it becomes silent again.
    network.hold(0, &[]);
    drop(zone.wait_for(|zone| zone.responses == zone.queries).await);
    network.set(0, "db.test.", &["10.0.0.2"]);
    network.hold(0, ALL);
    // The responses may still be on their way. A lookup that starts later knows them.
    let known = async {
        loop {
            if let Ok(found) = timeout(2 * PATIENCE, resolve(&network, "db.test.")).await {
                return found;
            }
        }
    };
    assert_eq!(within_limit(known).await, "10.0.0.1");
}

#[tokio::test]
async fn a_wildcard_is_compared_with_the_names_of_the_address() {
    let network = Network::start(1, b"", "a.test");
    let name = RData::PTR(rdata::PTR(Name::from_ascii("db.a.test.").unwrap()));
    let pointer = record("1.0.0.10.in-addr.arpa.", name).unwrap();
    network.zones[0].send_modify(|zone| zone.records.push(pointer));
    for (wildcard, address, expected) in [
        ("*.a.test", "10.0.0.1", true),
        ("*.test", "10.0.0.1", false),
        ("*.a.test", "10.0.0.2", false),
    ] {
        let (names, address) = ([wildcard.to_owned()], address.parse().unwrap());
        assert_eq!(
            network.resolver.has_address(&names, address).await,
            expected
        );
    }
}
