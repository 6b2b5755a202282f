//! `--feature-gates`: the names and values are checked as in etcd. Gates that only change the internals of etcd have
//! no effect in Mainstay.

use std::collections::BTreeMap;

use mainstay_api::Feature;

use super::error::FlagError;
use super::go;
use super::values::Values;

/// The gates of etcd 3.7 and 3.8 with their stages and defaults.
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
    ("NonBlockingDefrag", "BETA", true),
];

/// The gates that have an effect, or a warning of their own.
const HANDLED: [&str; 6] = [
    "AllAlpha",
    "InitialCorruptCheck",
    "CompactHashCheck",
    "SetMemberLocalAddr",
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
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
    let (mut given, mut all_alpha) = (BTreeMap::new(), None);
    for flag_value in &values.gates {
        let gates = parse(flag_value).map_err(|reason| {
            FlagError::new(format!(
                "invalid value {flag_value:?} for flag -feature-gates: {reason}"
            ))
        })?;
        // `AllAlpha` sets the gates that have no value yet, so a second one changes nothing.
        all_alpha = all_alpha.or(gates.get("AllAlpha").copied());
        given.extend(gates);
    }
    let is_on = |gate: &str| given.get(gate).copied().or(all_alpha).unwrap_or(false);
    if is_on("LeaseCheckpointPersist") && !is_on("LeaseCheckpoint") {
        return Err(FlagError::new(
            "--feature-gates: enabling feature gate LeaseCheckpointPersist requires enabling feature gate \
             LeaseCheckpoint",
        ));
    }
    for (name, _, default) in GATES.iter().filter(|(name, ..)| !HANDLED.contains(name)) {
        if let Some(value) = given.get(name).filter(|value| *value != default) {
            let warning = format!("--feature-gates {name}={value} has no effect in Mainstay");
            values.warnings.push(warning);
        }
    }
    if is_on("LeaseCheckpoint") {
        let warning = "--feature-gates LeaseCheckpoint has no effect in Mainstay: a new leader gives \
            every lease its full TTL again; end a long lease on time with `etcdctl lease revoke`";
        values.warnings.push(warning.to_owned());
    }
    Ok(Gates {
        set_member_local_addr: is_on("SetMemberLocalAddr"),
        initial_corrupt_check: is_on("InitialCorruptCheck"),
        compact_hash_check: is_on("CompactHashCheck"),
    })
}

/// The gates in one value of the flag.
fn parse(flag_value: &str) -> Result<BTreeMap<&'static str, bool>, String> {
    let entries = flag_value.split(',').map(str::trim);
    let parse_entry = |entry: &str| {
        let Some((name, value)) = entry.split_once('=') else {
            return Err(format!("missing bool value for {entry}"));
        };
        let (name, value) = (name.trim(), value.trim());
        let Some((gate, ..)) = GATES.iter().find(|(gate, ..)| *gate == name) else {
            return Err(format!("unrecognized feature gate: {name}"));
        };
        let is_on = go::boolean(value)
            .map_err(|_| format!("invalid value of {name}={value}, err: not a boolean"))?;
        Ok((*gate, is_on))
    };
    entries
        .filter(|entry| !entry.is_empty())
        .map(parse_entry)
        .collect()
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
        assert!(warnings("NonBlockingDefrag=false").unwrap()[0].contains("no effect"));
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

    #[test]
    fn the_gates_of_a_repeated_flag_add_up() {
        for (first, second, expected) in [
            (
                "InitialCorruptCheck=true",
                "CompactHashCheck=true",
                (true, true),
            ),
            ("InitialCorruptCheck=true", "", (true, false)),
            (
                "InitialCorruptCheck=true",
                "InitialCorruptCheck=false",
                (false, false),
            ),
            ("InitialCorruptCheck=false", "AllAlpha=true", (false, true)),
            ("AllAlpha=true", "AllAlpha=false", (true, true)),
        ] {
            let mut values = Values::default();
            values.set(find("feature-gates").unwrap(), first).unwrap();
            values.set(find("feature-gates").unwrap(), second).unwrap();
            let gates = read(&mut values).unwrap();
            let found = (gates.initial_corrupt_check, gates.compact_hash_check);
            assert_eq!(found, expected, "{first} {second}");
        }
    }
}
