//! The reasons that a member gives on `/readyz`: a text for people, and a [`Cause`] for the operator.
//!
//! The first releases have no codes, and their operator searches for the texts below. So the texts
//! must not change, and this operator searches for them if a member sends no code.

/// The mode of the intent is `hold`.
pub const HELD: &str = "the intent is to hold";
/// The data directory is empty or incomplete, but the cluster already knows this member.
pub const DATA_LOST: &str = "already been bootstrapped, but its data directory is empty";
/// The data belongs to a member that was removed, so it cannot be used again.
pub const REMOVED: &str = "this member was removed from its cluster";
/// No other member answers.
pub const NO_CLUSTER_FOUND: &str = "cannot fetch cluster info from peer urls";
/// The members of the cluster differ from the members that the intent lists.
pub const MEMBERS_DIFFER: &str = "error validating peerURLs";
/// The snapshot is missing or damaged, or there is no space for it.
pub const CANNOT_RESTORE: &str = "cannot be restored";

/// Why a member is not ready. It is the last line of `/readyz`, as in `code: DataLost`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Held,
    DataLost,
    Removed,
    NoClusterFound,
    MembersDiffer,
    CannotRestore,
}

/// Each code with its name and its text.
const CODES: [(Cause, &str, &str); 6] = [
    (Cause::Held, "Held", HELD),
    (Cause::DataLost, "DataLost", DATA_LOST),
    (Cause::Removed, "Removed", REMOVED),
    (Cause::NoClusterFound, "NoClusterFound", NO_CLUSTER_FOUND),
    (Cause::MembersDiffer, "MembersDiffer", MEMBERS_DIFFER),
    (Cause::CannotRestore, "CannotRestore", CANNOT_RESTORE),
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

    /// The code of a reason that contains one of the texts.
    fn of_text(reason: &str) -> Option<Cause> {
        let found = CODES.iter().find(|(.., text)| reason.contains(text));
        found.map(|(code, ..)| *code)
    }

    /// The code of a response of `/readyz`. `None` if it has a code that this release does not know.
    pub fn of_response(body: &str) -> Option<Cause> {
        let last_line = body.trim_end().lines().next_back()?;
        let Some(sent) = last_line.strip_prefix("code: ") else {
            return Cause::of_text(body);
        };
        let found = CODES.iter().find(|(_, name, _)| *name == sent);
        found.map(|(code, ..)| *code)
    }

    pub fn name(self) -> &'static str {
        let found = CODES.iter().find(|(code, ..)| *code == self);
        found.map_or("", |(_, name, _)| name)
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
        for (code, name, _) in CODES {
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
    fn the_text_of_a_member_without_codes_is_understood() {
        let body = "[-]membership failed: member 8e9e05c52164694d has already been bootstrapped, but its \
                    data directory is empty; remove it from the cluster and add it again\n\n";
        assert_eq!(Cause::of_response(body), Some(Cause::DataLost));
        assert_eq!(without_code(body), body.trim());
        assert_eq!(Cause::of_response("[-]linearizable_read failed"), None);
    }
}
