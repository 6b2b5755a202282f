//! Tests the Helm chart, the samples, the alerts and the CRDs, and writes the generated files of the chart and
//! the kustomize base.
//!
//! Some of the tests need only helm. The others start a real API server to check whether objects are valid,
//! which objects are rejected by the CEL rules, and what the operator's service account may do. The operator
//! runs against this API server too, but no pods run. The tests that need running clusters are in
//! `tests/kubernetes`. Read next: `suites.rs`.

mod alerts;
mod backups;
mod chart;
mod flags;
mod generated;
mod helm;
mod images;
mod install;
mod isolation;
mod kubernetes;
mod manifest;
mod operator;
mod permissions;
mod plain_chart;
mod platforms;
mod plugin;
mod programs;
mod protection;
mod releases;
mod running;
mod samples;
mod service_account;
mod suites;
mod tenant;
mod validation;
mod value_sets;
mod values;
mod volume_policy;
mod workflows;

use mainstay_harness::suite;

/// Runs the test cases that the command line selects.
pub fn run() -> std::process::ExitCode {
    suite::run(suites::SUITES, suites::prepare)
}
