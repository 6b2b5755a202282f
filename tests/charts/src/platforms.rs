//! Tests the chart and the operator on special platforms: Kubernetes with only IPv6, and OpenShift.
//!
//! OpenShift gives each namespace a range of user ids and rejects pods whose user id is outside of that range.
//! In these tests an admission policy does the same. The tests also install a CRD in OpenShift's API group, because
//! the chart and the operator detect OpenShift by that group.

use std::time::Duration;

use anyhow::{Result, bail};
use mainstay_harness::api_server::OPENSHIFT;
use mainstay_harness::process;
use serde_json::{Value, json};

use crate::helm::NAMESPACE;
use crate::kubernetes::Kubernetes;
use crate::samples::{self, SAMPLES};
use crate::{install, manifest, operator, programs};

/// The API server must enforce a new policy within this time.
const LIMIT: Duration = Duration::from_secs(60);
const POLICY_MESSAGE: &str = "not in the range of the namespace";

/// Makes the API server behave like OpenShift.
pub fn imitate_openshift(server: &Kubernetes) -> Result<()> {
    server.apply("default", &manifest::objects(OPENSHIFT)?)?;
    samples::wait_crds(server)?;
    // A pod with a fixed user, as on other platforms.
    let pod = manifest::pod(&json!({
        "securityContext": {"runAsUser": 65532},
        "containers": [{"name": "probe", "image": "none"}],
    }));
    process::wait_until("pods with a fixed user are rejected", LIMIT, || {
        let result = server.validate("default", std::slice::from_ref(&pod));
        Ok(programs::expect_error(result, &[POLICY_MESSAGE]).is_ok())
    })?;
    Ok(())
}

/// Installs the chart, runs the operator, and checks that the API server admits the operator's pod and the
/// pod of a member.
///
/// This test looks for a bug like cloudnative-pg/cloudnative-pg#11245: there, pods had a fixed user id, which
/// OpenShift rejects.
pub fn check_platform(server: &Kubernetes) -> Result<()> {
    install::install(server)?;
    operator::run(server)?;
    for (namespace, owner) in [
        (NAMESPACE, "deployment/mainstay-operator"),
        (SAMPLES, "statefulset/formed"),
    ] {
        let pod = pod(&server.get(namespace, owner)?);
        server.validate(namespace, &[pod])?;
    }
    Ok(())
}

/// Every Service has only the IP family IPv6.
pub fn check_service_addresses(server: &Kubernetes) -> Result<()> {
    for (namespace, name) in [
        (NAMESPACE, "service/mainstay-operator"),
        (SAMPLES, "service/formed-client"),
        (SAMPLES, "service/formed-peer"),
    ] {
        let service = server.get(namespace, name)?;
        let families = &service["spec"]["ipFamilies"];
        if *families != json!(["IPv6"]) {
            bail!("{name} has the IP families {families}");
        }
    }
    Ok(())
}

/// The pod that a Deployment or StatefulSet would create, with empty volumes instead of its claims.
fn pod(owner: &Value) -> Value {
    let mut spec = owner["spec"]["template"]["spec"].clone();
    let claims = owner["spec"]["volumeClaimTemplates"].as_array();
    let claims = claims.into_iter().flatten().map(|claim| {
        let name = manifest::name(claim);
        json!({"name": name, "emptyDir": {}})
    });
    if let Some(volumes) = spec["volumes"].as_array_mut() {
        volumes.extend(claims);
    }
    manifest::pod(&spec)
}
