//! Users, roles, tokens and permissions: different callers send the same calls to etcd and to the subject.
//! Both servers must allow the same calls, and must refuse the others with the same error text.

mod advisories;
mod backups;
mod certificate;
mod error_texts;
mod fixture;
mod jwt;
mod log_lines;
mod long_calls;
mod matrix;
mod members;
mod password_guessing;
mod provisioning;
mod ranges;
mod rpc;
mod secrets;
mod split_requests;
mod stolen_token;
mod unauthenticated;

use crate::support::case::{Case, case};
use crate::support::options::Flags;

/// All cases, each with its own clusters.
pub fn cases(_flags: &Flags) -> Vec<Case> {
    let mut cases = vec![
        case("error-texts", error_texts::run),
        case("matrix", matrix::run),
        case("ranges", ranges::run),
        case("jwt", jwt::run),
        case("backups", backups::run),
        case("secrets", secrets::run),
        case("certificate", certificate::run),
        case("password-guessing", password_guessing::run),
        case("provisioning-keeps-watch", provisioning::watch_goes_on),
        case("provisioning-old-password", provisioning::old_password),
        case(
            "provisioning-binary-password",
            provisioning::binary_password,
        ),
        case("members", members::run),
        case("long-calls", long_calls::run),
        case("split-requests", split_requests::run),
        case("stolen-token", stolen_token::run),
        case("unauthenticated-clients", unauthenticated::run),
    ];
    cases.extend(advisories::cases());
    cases.extend(log_lines::cases());
    cases
}
