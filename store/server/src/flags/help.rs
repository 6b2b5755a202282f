//! The output of `--help` and `--version`.

use super::table::{FLAGS, Status};

/// The usage, and every flag with its default and whether it has an effect.
pub fn help() -> String {
    let mut text = String::from(
        "Usage: mainstay [flags]\n\
         \x20      mainstay snapshot save|status|restore ...\n\
         \x20      mainstay import ...\n\
         \x20      mainstay inspect wal|db|members ...\n\n\
         Runs a member, or an offline command (see its --help). Flags, defaults and\n\
         ETCD_* variables are those of etcd 3.7.\n\n",
    );
    for flag in FLAGS {
        let note = match flag.status {
            Status::Used => String::new(),
            Status::Ignored => " (no effect)".to_owned(),
            Status::Replaced(what) => format!(" (no effect: {what})"),
        };
        text.push_str(&format!("  --{} '{}'{note}\n", flag.name, flag.default));
    }
    text.push_str(
        "  --version\n  --help\n\n\
         To import the data directory of a stopped etcd member, run mainstay with\n\
         that member's flags and --import-etcd-data; etcd's files are kept.\n\n\
         --client-threads=0 uses the number of cores minus one, but at least one.\n\
         --tls-strict-cas lists the common names of CAs whose certificates only rustls\n\
         verifies, without the fallback for unusual ones that etcd accepts. '*' is all.\n",
    );
    text
}

/// The four lines that `etcd --version` prints, then the version of Mainstay.
pub fn version() -> String {
    format!(
        "etcd Version: {}\nGit SHA: none\nGo Version: none\nGo OS/Arch: {}/{}\n\
         Mainstay Version: {}\n",
        mainstay_api::SERVER_VERSION,
        std::env::consts::OS,
        match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        },
        env!("CARGO_PKG_VERSION"),
    )
}
