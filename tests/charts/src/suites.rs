//! The list of all test cases.

use std::env;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::Result;
use clap::Args;
use mainstay_harness::shared::SharedCases;
use mainstay_harness::suite;
use xtask::{peers, release, server};

use crate::helm::Helm;
use crate::kubernetes::Kubernetes;
use crate::{
    alerts, backups, chart, flags, generated, images, install, isolation, operator, permissions,
    plain_chart, platforms, plugin, protection, releases, samples, service_account, tenant,
    validation, value_sets, values, volume_policy, workflows,
};

/// The command-line flags that this program has in addition to the usual flags of a Rust test.
#[derive(Args)]
pub struct Flags {
    /// Update the generated files instead of checking them (only in the suite `lint`)
    #[arg(long)]
    write: bool,
    /// Use the API server of another version of Kubernetes in `tests/peers`, such as 1.31
    #[arg(long)]
    kubernetes: Option<String>,
}

type Case = suite::Case<Helm>;
type Step = fn(&Kubernetes) -> Result<()>;

pub const SUITES: &[suite::Suite<Flags, Helm>] = &[
    suite::Suite {
        name: "lint",
        about: "tests that need no API server: chart, CRDs, Dockerfiles, alerts, dashboard, workflows",
        cases: without_server,
    },
    suite::Suite {
        name: "api-server",
        about: "valid and invalid objects, permissions, installation and upgrade on a real API server",
        cases: |_| with_server(Ipv4Addr::LOCALHOST.into(), API_SERVER),
    },
    suite::Suite {
        name: "backups",
        about: "mistakes with backups and schedules, with the operator on a real API server",
        cases: |_| with_server(Ipv4Addr::LOCALHOST.into(), BACKUPS),
    },
    suite::Suite {
        name: "mistakes",
        about: "the operator with protected volumes, missing namespaces and unreadable resources",
        cases: |_| with_server(Ipv4Addr::LOCALHOST.into(), MISTAKES),
    },
    suite::Suite {
        name: "releases",
        about: "the samples of earlier releases after an upgrade of the CRDs and the operator",
        cases: |_| {
            // Each release has its own API server.
            let alone = |(index, commit)| {
                let step = move |server: &Kubernetes| releases::check(server, index);
                let cases = with_server(Ipv4Addr::LOCALHOST.into(), &[(commit, step)]);
                cases
                    .into_iter()
                    .map(move |case| release::with_server(commit, case))
            };
            release::RELEASES
                .into_iter()
                .enumerate()
                .flat_map(alone)
                .collect()
        },
    },
    suite::Suite {
        name: "platforms",
        about: "an API server with only IPv6 addresses and the rules of OpenShift; `kubectl mainstay`",
        cases: |_| with_server(Ipv6Addr::LOCALHOST.into(), PLATFORMS),
    },
];

/// Builds the programs that the suites need, unless `MAINSTAY_PEERS` is set.
pub fn prepare(flags: Flags, suites: &[&str]) -> Result<Helm> {
    if env::var_os("MAINSTAY_PEERS").is_none() {
        if suites == ["lint"] {
            peers::ensure(&["helm", "promtool", "actionlint"])?;
        } else {
            peers::ensure(peers::CHARTS)?;
            server::test_program("mainstay-operator")?;
            server::test_program("kubectl-mainstay")?;
        }
    }
    let mut helm = Helm::locate()?;
    if let Some(version) = &flags.kubernetes {
        helm.api_server = Some(peers::ensure_api_server(version)?);
    }
    Ok(helm)
}

fn without_server(flags: &Flags) -> Vec<Case> {
    let write = flags.write;
    vec![
        Case::new("helm-lint-strict", |helm: &Helm| helm.lint(&[])),
        Case::new("one-version", |_| chart::check_versions()),
        Case::new("values-described", values::check_descriptions),
        Case::new("invalid-values-rejected", values::check_invalid_values),
        Case::new("images-are-required", values::check_required_images),
        Case::new("value-sets", value_sets::check),
        Case::new(
            "without-prometheus-operator",
            value_sets::check_without_monitoring,
        ),
        Case::new("users-of-pods", value_sets::check_users),
        Case::new("placement-of-pods", value_sets::check_placement),
        Case::new("no-ipv4-address", value_sets::check_without_ipv4),
        Case::new("names", chart::check_names),
        Case::new("roles-match-rbac-md", permissions::check),
        Case::new("flags-exist", flags::check),
        Case::new("ports-match", flags::check_ports),
        Case::new("crds-match", chart::check_crds),
        Case::new("generated-files", move |_| match write {
            true => generated::write(),
            false => generated::check(),
        }),
        Case::new("dockerfiles", images::check),
        Case::new("alerts", |_| alerts::check_rules()),
        Case::new("alerts-have-a-runbook", |_| alerts::check_runbook()),
        Case::new("alerts-link-to-the-runbook", alerts::check_runbook_links),
        Case::new("cluster-label", alerts::check_cluster_label),
        Case::new("dashboard", |_| alerts::check_dashboard()),
        Case::new("metrics-exist", |_| alerts::check_metrics_exist()),
        Case::new("plain-chart-values", plain_chart::check_values),
        Case::new("plain-chart-as-subchart", plain_chart::check_subchart),
        Case::new(
            "plain-chart-guarded-claims",
            plain_chart::gitops::check_guarded_claims,
        ),
        Case::new("plain-chart-lost-nodes", plain_chart::nodes::check_pods),
        Case::new("plain-chart-alerts", plain_chart::check_alerts),
        Case::new("workflows", |_| workflows::check()),
    ]
}

/// Cases that share an API server with this address. Each case needs the objects of the cases before it.
fn with_server<F>(address: IpAddr, steps: &[(&'static str, F)]) -> Vec<Case>
where
    F: Fn(&Kubernetes) -> Result<()> + Copy + Send + 'static,
{
    let mut cases = SharedCases::new(move |helm: &Helm| Kubernetes::start(address, helm));
    for (name, step) in steps.iter().copied() {
        cases.add_dependent(name, move |_, server| step(server));
    }
    cases.into_cases()
}

/// The cases of the suite `api-server`.
const API_SERVER: &[(&str, Step)] = &[
    ("kustomize-base", install::check_kustomize_base),
    ("install", install::install),
    ("upgrade-changes-nothing", install::upgrade),
    ("pod-security", install::check_pod_security),
    ("third-party-crds", samples::install_third_party_crds),
    ("plain-chart-objects", plain_chart::changes::check_objects),
    ("plain-chart-upgrades", plain_chart::changes::check_upgrades),
    ("plain-chart-rollouts", plain_chart::rollouts::check),
    ("plain-chart-volumes", plain_chart::nodes::check_volumes),
    ("plain-chart-with-helm-3", plain_chart::gitops::check_helm_3),
    ("plain-chart-with-helm-4", plain_chart::gitops::check_helm_4),
    (
        "plain-chart-scheme-with-helm-3",
        plain_chart::scheme::check_helm_3,
    ),
    (
        "plain-chart-scheme-with-helm-4",
        plain_chart::scheme::check_helm_4,
    ),
    (
        "operator-permissions",
        service_account::check_all_namespaces,
    ),
    (
        "permissions-in-selected-namespaces",
        service_account::check_selected_namespaces,
    ),
    ("operator-only-retains-volumes", volume_policy::check),
    ("references-need-permissions", tenant::check_permissions),
    ("deletion-protection", tenant::check_deletion_protection),
    (
        "value-sets-give-valid-objects",
        install::check_all_value_sets,
    ),
    ("samples", samples::check),
    ("examples-in-the-manual", samples::check_manual),
    ("invalid-resources-rejected", validation::check_creations),
    ("invalid-changes-rejected", validation::check_changes),
    ("kubectl-get-scale-explain", samples::check_kubectl_commands),
    ("operator-with-chart-permissions", operator::run),
    ("reinstall-keeps-clusters", install::reinstall),
];

/// The cases of the suite `backups`.
const BACKUPS: &[(&str, Step)] = &[
    ("operator-without-cluster-status", backups::prepare),
    ("former-cluster-keeps-its-files", backups::replace_cluster),
    ("typo-is-reported-and-corrected", backups::correct_typo),
    ("restored-without-status", backups::restore_resource),
    ("applied-again-from-git", backups::apply_from_git),
    (
        "sidecars-policies-and-refused-versions",
        backups::follow_cluster_settings,
    ),
    ("refused-job-is-reported", backups::exceed_quota),
    (
        "deleted-definition-erases-no-file",
        backups::delete_definition,
    ),
];

/// The cases of the suite `mistakes`.
const MISTAKES: &[(&str, Step)] = &[
    ("chart", install::install),
    ("labels-and-requests", isolation::check_labels_and_requests),
    ("protected-volumes", protection::check),
    ("missing-namespaces", isolation::check_namespaces),
    (
        "unreadable-resources",
        isolation::check_unreadable_resources,
    ),
];

/// The cases of the suite `platforms`.
const PLATFORMS: &[(&str, Step)] = &[
    ("openshift-rules", platforms::imitate_openshift),
    ("operator-on-openshift", platforms::check_platform),
    (
        "services-with-ipv6-only",
        platforms::check_service_addresses,
    ),
    ("kubectl-mainstay", plugin::run),
];
