//! The diagnosis for scripts: its exit code, and its fields in JSON or YAML.

use kube::ResourceExt;
use mainstay_cli::Exit;
use mainstay_operator_api::MainstayCluster;
use serde_json::{Value, json};

use super::{Diagnosis, backups};

impl Diagnosis {
    pub(super) fn exit(&self) -> Exit {
        let is_known = |(reason, _): &(String, String)| reason != backups::UNKNOWN;
        if self.problems.iter().any(is_known) || !self.measured.is_empty() {
            Exit::Failure
        } else if self.problems.is_empty() && self.not_checked.is_empty() {
            Exit::Success
        } else {
            Exit::Unknown
        }
    }

    /// `cluster` is `None` if it cannot be read.
    pub(super) fn fields(&self, cluster: Option<&MainstayCluster>) -> Value {
        let problem =
            |(reason, message): &(String, String)| json!({"reason": reason, "message": message});
        let advice = cluster.iter().flat_map(|cluster| self.advice(cluster));
        let advice = advice.map(|it| json!({"purpose": it.purpose, "command": it.command}));
        let standby = self.status.standby().filter(|_| self.status.is_standby());
        json!({
            "verdict": match self.exit() {
                Exit::Success => "healthy",
                Exit::Failure => "unhealthy",
                Exit::Usage | Exit::Unknown => "unknown",
            },
            "name": cluster.map(ResourceExt::name_any),
            "namespace": cluster.and_then(ResourceExt::namespace),
            "phase": self.status.phase,
            "ready": self.status.ready,
            "problems": Vec::from_iter(self.problems.iter().map(problem)),
            "findings": self.measured,
            "standby": standby.map(|it| &it.message),
            "nextStep": self.next_step,
            "advice": Vec::from_iter(advice),
            "events": self.events,
            "notChecked": self.not_checked,
            "source": self.source,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_or_a_finding_fails_and_a_gap_is_unknown() {
        let verdict = |diagnosis: &Diagnosis| {
            let verdict = diagnosis.fields(None)["verdict"].to_string();
            format!("{} {verdict}", diagnosis.exit().code())
        };
        let mut diagnosis = Diagnosis::default();
        assert_eq!(verdict(&diagnosis), r#"0 "healthy""#);
        diagnosis.problems = vec![(backups::UNKNOWN.to_owned(), String::new())];
        assert_eq!(verdict(&diagnosis), r#"3 "unknown""#);
        diagnosis.not_checked.push("no rights".to_owned());
        diagnosis.problems[0].0 = "PodsDown".to_owned();
        assert_eq!(verdict(&diagnosis), r#"1 "unhealthy""#);
        diagnosis.problems.clear();
        assert_eq!(verdict(&diagnosis), r#"3 "unknown""#);
        diagnosis.measured.push(mainstay_doctor::Finding {
            kind: mainstay_doctor::Kind::SlowDisk,
            member: None,
            text: String::new(),
            next_step: "",
            page: "",
        });
        assert_eq!(verdict(&diagnosis), r#"1 "unhealthy""#);
    }
}
