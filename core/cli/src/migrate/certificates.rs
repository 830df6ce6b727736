//! Checks that Menagerie members would accept the certificates of this host's members.

use super::finding::MigrationFinding;
use super::server_info::ServerImplementation;
use super::survey::EnsembleSurvey;

const REMEDY: &str = "fix this first, unless the other members have other trust stores or name resolution";

/// Returns a warning for each problem. They are not blockers, because only this host's view is known.
pub(super) async fn find(survey: &EnsembleSurvey, goal: ServerImplementation) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    if goal == ServerImplementation::Menagerie {
        for (id, local) in &survey.local {
            for problem in local.config.member_certificate_problems().await {
                let description = format!("Menagerie members would refuse this member, because {problem}");
                found.push(MigrationFinding::warning(Some(*id), description, REMEDY));
            }
        }
    }
    found
}
