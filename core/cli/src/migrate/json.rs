//! Formats the survey, the findings and the plan as JSON.

use menagerie_core::wire::ensemble::MemberVotingRole;
use serde_json::{Value, json};

use super::checks::has_blocker;
use super::finding::{MigrationFinding, MigrationFindingSeverity};
use super::plan::RollingMigrationPlan;
use super::server_info::SurveyedServerState;
use super::survey::{EnsembleSurvey, MigrationMemberStatus};

/// Returns the complete report as one JSON object.
pub(super) fn report(survey: &EnsembleSurvey, findings: &[MigrationFinding], plan: &RollingMigrationPlan) -> Value {
    let members: Vec<_> = survey.members.iter().map(|(id, it)| member(*id, it, survey)).collect();
    let steps: Vec<_> = plan
        .steps
        .iter()
        .map(|step| {
            json!({
                "member": step.id, "role": step.role_label, "address": step.address.as_ref().map(ToString::to_string),
                "config": step.config, "stop": step.stop, "start": step.start, "rollback": step.rollback,
                "keepsQuorum": step.keeps_quorum,
            })
        })
        .collect();
    json!({
        "members": members, "findings": self::findings(findings), "blocked": has_blocker(findings),
        "goal": plan.goal.to_string(), "done": plan.done, "steps": steps,
    })
}

/// Returns one JSON object per finding.
pub(super) fn findings(findings: &[MigrationFinding]) -> Vec<Value> {
    let one = |finding: &MigrationFinding| {
        let severity = match finding.severity {
            MigrationFindingSeverity::Blocker => "blocker",
            MigrationFindingSeverity::Warning => "warning",
            MigrationFindingSeverity::Note => "note",
        };
        json!({
            "severity": severity, "member": finding.member, "description": finding.description,
            "remedy": finding.remedy,
        })
    };
    findings.iter().map(one).collect()
}

fn member(id: i64, member: &MigrationMemberStatus, survey: &EnsembleSurvey) -> Value {
    let (address, here) = (member.address.as_ref().map(ToString::to_string), survey.local.contains_key(&id));
    let mut value = json!({
        "id": id, "votes": member.role == MemberVotingRole::Participant, "address": address, "thisHost": here,
    });
    let state = match &member.state {
        SurveyedServerState::Serving(info) => json!({
            "software": info.implementation.to_string(), "version": info.version, "mode": info.mode,
            "zxid": info.zxid.to_string(), "outstanding": info.outstanding,
            "digests": info.digests.as_ref().map(std::collections::BTreeMap::len),
        }),
        SurveyedServerState::NotServing(error) | SurveyedServerState::Unreachable(error) => {
            json!({ "error": error })
        }
    };
    if let (Some(object), Value::Object(state)) = (value.as_object_mut(), state) {
        object.extend(state);
    }
    value
}
