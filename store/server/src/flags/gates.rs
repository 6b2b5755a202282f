//! `--feature-gates`: the names and values are checked as in etcd. Gates that only change the internals of etcd have
//! no effect in Mainstay.

use mainstay_api::Feature;

use super::error::FlagError;
use super::go;
use super::values::Values;

/// The gates of etcd 3.7 with their stages and defaults.
const GATES: &[(&str, &str, bool)] = &[
    ("AllAlpha", "ALPHA", false),
    ("AllBeta", "BETA", false),
    ("StopGRPCServiceOnDefrag", "ALPHA", false),
    ("InitialCorruptCheck", "ALPHA", false),
    ("CompactHashCheck", "ALPHA", false),
    ("TxnModeWriteWithSharedBuffer", "BETA", true),
    ("LeaseCheckpoint", "ALPHA", false),
    ("LeaseCheckpointPersist", "ALPHA", false),
    ("SetMemberLocalAddr", "ALPHA", false),
    ("FastLeaseKeepAlive", "BETA", true),
    ("PriorityRequest", "ALPHA", false),
];

/// The gates with an effect in Mainstay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gates {
    pub initial_corrupt_check: bool,
    pub compact_hash_check: bool,
    pub set_member_local_addr: bool,
}

impl Gates {
    /// All gates with their current values. Gates without effect keep their defaults.
    pub fn features(self) -> Vec<Feature> {
        let feature = |&(name, stage, default)| Feature {
            name,
            stage,
            enabled: match name {
                "InitialCorruptCheck" => self.initial_corrupt_check,
                "CompactHashCheck" => self.compact_hash_check,
                "SetMemberLocalAddr" => self.set_member_local_addr,
                _ => default,
            },
        };
        GATES.iter().map(feature).collect()
    }
}

/// Fails for the same names and values as etcd, and warns about gates without effect.
pub fn read(values: &mut Values) -> Result<Gates, FlagError> {
    // The value of a single gate overrides `AllAlpha`.
    let (mut all_alpha, mut initial_corrupt_check, mut compact_hash_check) = (false, None, None);
    let (mut lease_checkpoint, mut lease_checkpoint_persist) = (None, None);
    let mut set_member_local_addr = None;
    let flag_value = values.text("feature-gates").to_owned();
    for entry in flag_value
        .split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
    {
        let invalid = |reason: String| {
            FlagError::new(format!(
                "invalid value {flag_value:?} for flag -feature-gates: {reason}"
            ))
        };
        let (name, value) = match entry.split_once('=') {
            Some((name, value)) => (name.trim(), value.trim()),
            None => return Err(invalid(format!("missing bool value for {entry}"))),
        };
        let Some((_, _, default)) = GATES.iter().find(|(gate, ..)| *gate == name) else {
            return Err(invalid(format!("unrecognized feature gate: {name}")));
        };
        let value = go::boolean(value).map_err(|_| {
            invalid(format!(
                "invalid value of {name}={value}, err: not a boolean"
            ))
        })?;
        match name {
            "LeaseCheckpoint" => lease_checkpoint = Some(value),
            "LeaseCheckpointPersist" => lease_checkpoint_persist = Some(value),
            "SetMemberLocalAddr" => set_member_local_addr = Some(value),
            "AllAlpha" => all_alpha = value,
            "InitialCorruptCheck" => initial_corrupt_check = Some(value),
            "CompactHashCheck" => compact_hash_check = Some(value),
            _ if value != *default => {
                let warning = format!("--feature-gates {name}={value} has no effect in Mainstay");
                values.warnings.push(warning);
            }
            _ => {}
        }
    }
    if lease_checkpoint_persist.unwrap_or(all_alpha) && !lease_checkpoint.unwrap_or(all_alpha) {
        return Err(FlagError::new(
            "--feature-gates: enabling feature gate LeaseCheckpointPersist requires enabling feature gate \
             LeaseCheckpoint",
        ));
    }
    if lease_checkpoint.unwrap_or(all_alpha) {
        let warning = "--feature-gates LeaseCheckpoint has no effect in Mainstay: a new leader gives \
            every lease its full TTL again; end a long lease on time with `etcdctl lease revoke`";
        values.warnings.push(warning.to_owned());
    }
    Ok(Gates {
        set_member_local_addr: set_member_local_addr.unwrap_or(all_alpha),
        initial_corrupt_check: initial_corrupt_check.unwrap_or(all_alpha),
        compact_hash_check: compact_hash_check.unwrap_or(all_alpha),
    })
}

#[cfg(test)]
mod tests {
    use super::super::table::find;
    use super::*;

    fn warnings(value: &str) -> Result<Vec<String>, String> {
        let mut values = Values::default();
        values.set(find("feature-gates").unwrap(), value).unwrap();
        read(&mut values).map_err(|error| error.to_string())?;
        Ok(values.warnings)
    }

    #[test]
    fn a_single_gate_overrides_all_alpha() {
        let read = |value: &str| {
            let mut values = Values::default();
            values.set(find("feature-gates").unwrap(), value).unwrap();
            super::read(&mut values).unwrap()
        };
        let both = Gates {
            initial_corrupt_check: true,
            compact_hash_check: true,
            set_member_local_addr: true,
        };
        assert_eq!(read("AllAlpha=true"), both);
        let one = read("InitialCorruptCheck=false,AllAlpha=true");
        assert!(!one.initial_corrupt_check && one.compact_hash_check);
        assert_eq!(read(""), Gates::default());
    }

    #[test]
    fn set_member_local_addr_chooses_an_advertised_address() {
        let source = |gate: bool, urls: &str| {
            let gates = format!("--feature-gates=SetMemberLocalAddr={gate}");
            let urls = format!("--initial-advertise-peer-urls={urls}");
            let settings = super::super::tests::settings(&[&gates, &urls], &[]).unwrap();
            super::super::urls::peer_source(&settings).map(|ip| ip.to_string())
        };
        let urls = "http://127.0.0.1:1,http://host:1,http://[fd00::7]:1";
        assert_eq!(source(true, urls), Some("fd00::7".to_owned()));
        assert_eq!(source(false, urls), None);
        assert_eq!(source(true, "http://host:1,http://0.0.0.0:1"), None);
    }

    #[test]
    fn known_gates_are_accepted() {
        assert_eq!(warnings("FastLeaseKeepAlive=true"), Ok(vec![]));
        assert_eq!(warnings("InitialCorruptCheck=true"), Ok(vec![]));
        for gates in ["LeaseCheckpoint=true", "AllAlpha=true"] {
            assert!(warnings(gates).unwrap()[0].contains("full TTL"));
        }
        assert!(
            warnings("Nonsense=true")
                .unwrap_err()
                .contains("feature gate: Nonsense")
        );
        assert!(warnings("AllBeta").is_err());
        assert!(warnings("AllBeta=2").is_err());
    }
}
