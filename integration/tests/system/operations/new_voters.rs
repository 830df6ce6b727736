//! Tests that `reconfig` gives a vote only to a server that is running.

use std::time::Duration;

use menagerie_core::client::ReconfigBuilder;
use menagerie_core::wire::ErrorCode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::{
    MemberVotingRole, ProcessEnsembleBuilder, TestMemberSpec, WAIT_TIMEOUT,
};
use menagerie_integration::harness::software::ServerSoftware;
use tokio::task::block_in_place;

/// Regression test: a fourth voter that did not exist was accepted, and the next failure then cost the quorum.
#[tokio::test(flavor = "multi_thread")]
async fn reconfig_rejects_a_new_voter_until_it_runs() -> TestResult {
    let builder = ProcessEnsembleBuilder::three(&ServerSoftware::menagerie()?)?.dynamic();
    let mut ensemble = block_in_place(|| builder.start())?;
    let client = ensemble.connect().await?;
    let new = ensemble.add(ServerSoftware::menagerie()?, MemberVotingRole::Observer)?;
    let voter = TestMemberSpec { role: MemberVotingRole::Participant, ..ensemble.member(new).spec().clone() };
    let join = ReconfigBuilder::incremental().join(new, voter.dynamic_value().parse()?);
    let refused = client.reconfigure(&join).await;
    assert_eq!(refused.err().and_then(|error| error.code()), Some(ErrorCode::NewConfigNoQuorum));

    ensemble.member_mut(new).start()?;
    let joined = async {
        loop {
            match client.reconfigure(&join).await {
                Err(error) if error.code() == Some(ErrorCode::NewConfigNoQuorum) => {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                outcome => return outcome,
            }
        }
    };
    let (members, _) = tokio::time::timeout(WAIT_TIMEOUT, joined).await??;
    assert_eq!(members.participant_count(), 4);
    Ok(())
}
