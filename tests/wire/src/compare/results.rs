//! Compares the results of etcd and the subject.

use std::fmt;
use std::path::Path;

use anyhow::Result;

use crate::compare::outcome::excerpt;
use crate::support::options::Options;

/// The first difference between the two servers.
#[derive(Debug)]
pub struct Difference {
    pub context: String,
    pub reference: String,
    pub subject: String,
}

impl std::error::Error for Difference {}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reference = excerpt(&self.reference, &self.subject);
        let subject = excerpt(&self.subject, &self.reference);
        writeln!(f, "{}", self.context)?;
        writeln!(f, "  reference: {reference}")?;
        write!(f, "  subject:   {subject}")
    }
}

impl Difference {
    /// The error for a test in which both servers returned `result`, but another result was expected.
    pub fn unexpected(context: impl Into<String>, result: impl fmt::Debug) -> Self {
        Self {
            context: context.into(),
            reference: format!("{result:?}"),
            subject: "the same".to_owned(),
        }
    }
}

/// Returns the result if it is the same for both servers, and otherwise an error.
pub fn equal<T: fmt::Debug + PartialEq>(
    context: impl Into<String>,
    reference: T,
    subject: T,
) -> Result<T, Difference> {
    if reference == subject {
        return Ok(reference);
    }
    Err(Difference {
        context: context.into(),
        reference: format!("{reference:?}"),
        subject: format!("{subject:?}"),
    })
}

/// Runs `check` on both servers at the same time and fails if the results differ.
pub async fn compare_servers<T: PartialEq + fmt::Debug>(
    options: &Options,
    check: impl AsyncFn(&Path, &'static str) -> Result<T>,
) -> Result<T> {
    let etcd = options.etcd();
    let both = tokio::join!(check(&etcd, "etcd"), check(options.subject(), "subject"));
    let (reference, subject) = (both.0?, both.1?);
    if reference != subject {
        anyhow::bail!("reference: {reference:#?}\n  subject:   {subject:#?}");
    }
    Ok(subject)
}
