//! The server's `--tls-strict-cas`, which turns its fallback verifier off for the operator's CAs.
//!
//! The operator sets the flag with an environment variable: an older server ignores an unknown variable,
//! but refuses an unknown flag. The value names only the operator's CAs. So certificates of other CAs
//! keep working, also during and after a change of `tls.source`.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::EnvVar;
use mainstay_operator_api::tls::TlsSource;
use mainstay_operator_plan::observed::Plane;

use super::ClusterInfo;
use crate::tls::ca_name_prefix;

const FLAG: &str = "tls-strict-cas";
const VARIABLE: &str = "ETCD_TLS_STRICT_CAS";

/// Only a new StatefulSet gets the variable, and then keeps it. Adding it later would restart the members,
/// and would lock out clients whose certificates somebody has signed by hand in X.509 version 1.
pub fn is_wanted(info: &ClusterInfo<'_>, live: Option<&StatefulSet>) -> bool {
    let Some(live) = live else {
        return info.spec.tls.source == TlsSource::Operator;
    };
    let pod = live.spec.iter().flat_map(|spec| &spec.template.spec);
    let containers = pod.flat_map(|pod| &pod.containers);
    let mut variables = containers.flat_map(|container| container.env.iter().flatten());
    variables.any(|variable| variable.name == VARIABLE)
}

/// `None` if `server.extraArgs` has the flag: the server refuses a flag together with its variable.
pub fn variable(info: &ClusterInfo<'_>) -> Option<EnvVar> {
    let is_flag = |arg: &String| arg.trim_start_matches('-').starts_with(FLAG);
    let names = Plane::ALL.map(|plane| format!("{}*", ca_name_prefix(info, plane)));
    (!info.spec.server.extra_args.iter().any(is_flag)).then(|| EnvVar {
        name: VARIABLE.to_owned(),
        value: Some(names.join(",")),
        ..EnvVar::default()
    })
}
