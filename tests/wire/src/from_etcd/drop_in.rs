//! Problems that people had when they replaced etcd by another server: data directories with other
//! content, flags that no longer match the data, and unusual certificates and addresses that etcd accepts.
//! Most cases run with etcd and with the subject, and compare the results.

mod backup;
mod certificates;
mod config_file;
mod container;
mod etcd_by_mistake;
mod etcd_data;
mod exchange;
mod file_permissions;
mod listeners;
pub mod log_texts;
mod requests;
mod restart;
mod values;
mod way_back;

use mainstay_network::name_server::PrivateNameServer;

use crate::support::case::{Case, case};
use crate::support::options::{Flags, Options};
use etcd_data::replaced;
use file_permissions::{another_user, read_only_root, unreadable_directory, volumes};
use requests::{authority, headers, http1, unread};
use restart::{changed_flags, join_by_host_name, names_and_addresses};

pub fn cases(flags: &Flags) -> Vec<Case> {
    let mut cases = vec![
        case("certificates of clients", certificates::clients),
        case("certificates of servers", certificates::servers),
        case("certificates of peers", certificates::peers),
        case("trusted CA files", certificates::bundles),
        case("cipher suites", certificates::suites),
        case("config file: YAML as etcd accepts it", config_file::files),
        case(
            "config file: ignored settings",
            config_file::ignored_settings,
        ),
        case(
            "commands of etcd's binary that start proxies",
            config_file::proxies,
        ),
        case("etcd data: one member", async |options: &Options| {
            replaced(options, 1, false).await
        }),
        case(
            "etcd data: one member with a separate log directory",
            async |options: &Options| replaced(options, 1, true).await,
        ),
        case("etcd data: three members", async |options: &Options| {
            replaced(options, 3, false).await
        }),
        case(
            "etcd data: three members without writes",
            etcd_data::replaced_without_writes,
        ),
        case("etcd data: member by member", etcd_data::rolling),
        case("etcd data: restored snapshot", etcd_data::restored),
        case(
            "etcd data: import interrupted by kills",
            etcd_data::interrupted,
        ),
        case("requests: any :authority header", authority::frames),
        case(
            "requests: any :authority header, with the Go client",
            authority::go_client,
        ),
        case("requests: gRPC headers", headers::compare),
        case("requests: a deadline ends a call", headers::deadline),
        case(
            "requests: response before the end of the request",
            unread::refused_early,
        ),
        case("requests: gRPC needs HTTP/2", http1::no_grpc),
        case(
            "requests: cross-site POST of an HTML form",
            http1::cross_site,
        ),
        case("restart: initial flags that no longer match", changed_flags),
        case("signals other than SIGTERM and SIGINT", restart::signals),
        // Starts each server 450 times.
        case("values of all flags", values::values).needs("--long", flags.long),
    ];
    cases.extend(etcd_by_mistake::cases(flags.long));
    cases.extend(exchange::cases());
    cases.extend(container::cases());
    cases.extend(way_back::cases());
    cases.extend(listeners::cases());
    cases.extend(log_texts::cases());
    cases.extend(requests::busy_clients::cases());
    // Only root can run the name server, so this shows whether the tests run as root.
    let is_root = PrivateNameServer::is_available();
    let with_root = cases_with_root().into_iter();
    cases.extend(with_root.map(|case| case.needs("root", is_root)));
    cases
}

/// Cases that mount something or run a member as another user.
fn cases_with_root() -> Vec<Case> {
    vec![
        case("backup on a full disk", backup::compare_backups),
        case(
            "etcd data: member directory on its own volume",
            etcd_data::volume,
        ),
        case("file permissions: volumes of another owner", volumes),
        case("file permissions: restart as another user", another_user),
        case(
            "file permissions: read-only root file system",
            read_only_root,
        ),
        case(
            "file permissions: backup in a directory that cannot be listed",
            unreadable_directory,
        ),
        case("first start: names and addresses", names_and_addresses),
        case(
            "first start: a member joins with another address",
            join_by_host_name,
        ),
    ]
}

/// Returns a command that creates a mount namespace, runs `mount_command` in it, and then starts a program.
fn in_mount_namespace(mount_command: &str) -> Vec<String> {
    let script = format!("{mount_command} && exec \"$0\" \"$@\"");
    let arguments = ["unshare", "--mount", "sh", "-c", &script];
    arguments.map(str::to_owned).to_vec()
}
