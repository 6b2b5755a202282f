//! The reasons that a member gives on `/readyz`: a text for people, and a [`Cause`] for the operator.

/// The mode of the intent is `hold`.
pub const HELD: &str = "the intent is to hold";
/// The data directory is empty or incomplete, but the cluster already knows this member.
pub const DATA_LOST: &str = "already been bootstrapped, but its data directory is empty";
/// The data belongs to a member that was removed, so it cannot be used again.
pub const REMOVED: &str = "this member was removed from its cluster";
/// The snapshot is missing or damaged, or there is no space for it.
pub const CANNOT_RESTORE: &str = "cannot be restored";
/// Another member knows no peer protocol that this one knows.
pub const OLDER_MEMBER: &str =
    "another member runs a release that is too old to work with this one";

/// Why a member is not ready. It is the last line of `/readyz`, as in `code: DataLost`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Held,
    DataLost,
    Removed,
    /// No other member answers.
    NoClusterFound,
    /// The members of the cluster differ from the members that the intent lists.
    MembersDiffer,
    CannotRestore,
    OlderMember,
}

/// Each code with its name.
const CODES: [(Cause, &str); 7] = [
    (Cause::Held, "Held"),
    (Cause::DataLost, "DataLost"),
    (Cause::Removed, "Removed"),
    (Cause::NoClusterFound, "NoClusterFound"),
    (Cause::MembersDiffer, "MembersDiffer"),
    (Cause::CannotRestore, "CannotRestore"),
    (Cause::OlderMember, "OlderMember"),
];

/// Why a member is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    pub text: String,
    /// `None` if the operator has no rule for this reason.
    pub cause: Option<Cause>,
}

impl From<String> for Reason {
    fn from(text: String) -> Reason {
        Reason { text, cause: None }
    }
}

impl Cause {
    pub fn with_text(self, text: impl ToString) -> Reason {
        Reason {
            text: text.to_string(),
            cause: Some(self),
        }
    }

    /// The code of a response of `/readyz`. `None` if it has no code that this release knows.
    pub fn of_response(body: &str) -> Option<Cause> {
        let last_line = body.trim_end().lines().next_back()?;
        let sent = last_line.strip_prefix("code: ")?;
        let found = CODES.iter().find(|(_, name)| *name == sent);
        found.map(|(code, _)| *code)
    }

    pub fn name(self) -> &'static str {
        let found = CODES.iter().find(|(code, _)| *code == self);
        found.map_or("", |(_, name)| name)
    }
}

/// A response of `/readyz` without the line with the code.
pub fn without_code(body: &str) -> &str {
    body.rsplit_once("\ncode: ")
        .map_or(body, |(text, _)| text)
        .trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_counts_whatever_the_text_says() {
        for (code, name) in CODES {
            let body = format!("[-]membership failed: {HELD}, in other words\n\ncode: {name}\n");
            assert_eq!((Cause::of_response(&body), code.name()), (Some(code), name));
            assert!(without_code(&body).ends_with("in other words"));
        }
        assert_eq!(
            Cause::of_response(&format!("{DATA_LOST}\ncode: Newer")),
            None
        );
    }

    #[test]
    fn a_text_without_a_code_has_no_cause() {
        let body = format!("[-]membership failed: {DATA_LOST}\n\n");
        assert_eq!(Cause::of_response(&body), None);
        assert_eq!(without_code(&body), body.trim());
    }
}
