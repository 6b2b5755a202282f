//! Flags of etcd 3.4 and 3.5 that etcd 3.7 no longer has, and what replaces them.

use super::table::find;

/// Flags that began with `experimental-` and are feature gates now.
const GATES: [(&str, &str); 7] = [
    ("compact-hash-check-enabled", "CompactHashCheck"),
    ("enable-lease-checkpoint", "LeaseCheckpoint"),
    ("enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    ("initial-corrupt-check", "InitialCorruptCheck"),
    ("set-member-localaddr", "SetMemberLocalAddr"),
    ("stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    (
        "txn-mode-write-with-shared-buffer",
        "TxnModeWriteWithSharedBuffer",
    ),
];

/// What to use instead of a removed flag. `None` if etcd never had it.
pub fn replacement(name: &str) -> Option<String> {
    let stable = name.strip_prefix("experimental-").unwrap_or(name);
    if let Some((_, gate)) = GATES.iter().find(|(flag, _)| *flag == stable) {
        return Some(format!("use --feature-gates={gate}=true or =false"));
    }
    let flag = match stable {
        "enable-v2" | "enable-v2v3" => return Some("there is no v2 API; remove it".to_owned()),
        proxy if proxy == "proxy" || proxy.starts_with("proxy-") => {
            return Some("there is no v2 proxy; remove it".to_owned());
        }
        "discovery" | "discovery-proxy" => "discovery-endpoints",
        "debug" | "log-package-levels" => "log-level",
        "log-output" => "log-outputs",
        "ca-file" => "trusted-ca-file",
        "peer-ca-file" => "peer-trusted-ca-file",
        _ if stable != name => find(stable)?.name,
        _ => return None,
    };
    Some(format!("use --{flag}"))
}

#[cfg(test)]
mod tests {
    use super::super::tests::settings;

    #[test]
    fn the_message_about_a_removed_flag_names_its_replacement() {
        for (flag, advice) in [
            (
                "--experimental-initial-corrupt-check",
                "--feature-gates=InitialCorruptCheck=true",
            ),
            ("--experimental-max-learners=2", "use --max-learners"),
            ("--enable-v2=false", "remove it"),
            ("--proxy-dial-timeout=1", "remove it"),
            ("--log-output=stderr", "use --log-outputs"),
        ] {
            let error = settings(&[flag], &[]).unwrap_err();
            assert!(error.contains(advice), "{error}");
        }
        let unknown = settings(&["--experimental-x"], &[]).unwrap_err();
        assert_eq!(unknown, "flag provided but not defined: -experimental-x");
        let variable = [("ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME", "1h")];
        let warnings = settings(&[], &variable).unwrap().log.warnings;
        assert!(
            warnings[0].contains("use --corrupt-check-time"),
            "{warnings:?}"
        );
    }
}
