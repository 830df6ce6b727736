//! Tests that `reconfig` gives a vote only to a server that is running.

use menagerie_core::client::{Error, ReconfigBuilder};
use menagerie_core::wire::ErrorCode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::client::{error_code, retry_while};
use menagerie_integration::harness::ensemble::{
    MemberVotingRole, ProcessEnsembleBuilder, TestMemberSpec, WAIT_TIMEOUT,
};
use menagerie_integration::harness::software::ServerSoftware;

/// Regression test: a fourth voter that did not exist was accepted, and the next failure then cost the quorum.
#[tokio::test(flavor = "multi_thread")]
async fn reconfig_rejects_a_new_voter_until_it_runs() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.dynamic().start()?;
    let client = ensemble.connect().await?;
    let new = ensemble.add(ServerSoftware::menagerie()?, MemberVotingRole::Observer)?;
    let voter = TestMemberSpec { role: MemberVotingRole::Participant, ..ensemble.member(new).spec().clone() };
    let join = ReconfigBuilder::incremental().join(new, voter.dynamic_value().parse()?);
    assert_eq!(error_code(client.reconfigure(&join).await), Some(ErrorCode::NewConfigNoQuorum));

    ensemble.member_mut(new).start()?;
    let joined = retry_while(lacks_quorum, || client.reconfigure(&join));
    let (members, _) = tokio::time::timeout(WAIT_TIMEOUT, joined).await??;
    assert_eq!(members.participant_count(), 4);
    Ok(())
}

/// Returns whether a `reconfig` was rejected because too few servers of the new configuration have synced.
pub(super) fn lacks_quorum(error: &Error) -> bool {
    error.code() == Some(ErrorCode::NewConfigNoQuorum)
}
