//! Tests client libraries of several languages. For each library, a script runs the examples of its
//! documentation on etcd and on the server under test (the subject). Both outputs must be equal.
//! Both servers run as clusters of three members, with TLS on all listeners.
//!
//! Without `--plain`, authentication is enabled. The scripts then run as a user with few permissions. They also test calls
//! that the server must refuse, and they make some calls as root. Tokens are signed, because a member of etcd may refuse a
//! simple token if it has not applied the login yet.

mod program;
mod rust;
mod users;

use anyhow::{Context, Result, bail};

use crate::api::tls::cluster::TlsCluster;
use crate::support::case::{Case, SharedCases, start, step};
use crate::support::options::{Flags, Options};
use program::{PROGRAMS, ProgramFolder};

/// The output of a script, one line per step.
type Output = Result<Vec<String>>;

/// The clusters of etcd and the subject.
type Clusters = [TlsCluster; 2];

/// One case for each client, all on the same two clusters.
pub fn cases(flags: &Flags) -> Vec<Case> {
    let with_users = !flags.plain;
    let mut cases = SharedCases::new(start(start_clusters));
    // This case compares revisions, so it must run before other cases write to the clusters.
    cases.add(
        "rust",
        step(async move |_, [reference, subject]: &mut Clusters| {
            let outputs = tokio::join!(
                rust::run(reference, with_users),
                rust::run(subject, with_users)
            );
            compare(outputs)
        }),
    );
    for program in PROGRAMS {
        cases.add(
            program.name,
            step(async move |options, [reference, subject]: &mut Clusters| {
                let folder = ProgramFolder::find(options)?;
                let outputs = tokio::join!(
                    folder.run(program, reference, with_users),
                    folder.run(program, subject, with_users)
                );
                compare(outputs)
            }),
        );
    }
    cases.into_cases()
}

async fn start_clusters(options: &Options) -> Result<Clusters> {
    let (etcd, with_users) = (options.etcd(), !options.flags.plain);
    let (reference, subject) = tokio::try_join!(
        TlsCluster::start_without_client_certificates(&etcd, with_users),
        TlsCluster::start_without_client_certificates(options.subject(), with_users)
    )?;
    if with_users {
        tokio::try_join!(users::set_up(&reference), users::set_up(&subject))?;
    }
    Ok([reference, subject])
}

/// Passes if both scripts succeeded with equal output.
fn compare((reference, subject): (Output, Output)) -> Result<()> {
    match difference(&reference.context("etcd")?, &subject.context("subject")?) {
        None => Ok(()),
        Some(report) => bail!(report),
    }
}

/// Describes the first step in which the outputs differ. Two empty outputs also count as a difference.
fn difference(reference: &[String], subject: &[String]) -> Option<String> {
    if reference == subject && !reference.is_empty() {
        return None;
    }
    let same = reference.iter().zip(subject).take_while(|(a, b)| a == b);
    let at = same.count();
    Some(format!(
        "  etcd:    {:?}\n  subject: {:?}",
        reference.get(at),
        subject.get(at)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_or_missing_steps_are_reported() {
        let lines = |text: &str| -> Vec<String> { text.split(' ').map(str::to_owned).collect() };
        assert_eq!(difference(&lines("a b"), &lines("a b")), None);
        for (reference, subject) in [
            (lines("a b"), lines("a c")),
            (lines("a b"), lines("a")),
            (lines("a"), lines("a b")),
            (Vec::new(), Vec::new()),
        ] {
            assert!(difference(&reference, &subject).is_some());
        }
    }
}
