//! Scripted tests of Zab's rules. Each script feeds inputs to one member and lists the expected outputs.
//!
//! Scripts are the files in `tests/zab/scripts`. A line that starts with `>` is an input, beginning with the time in
//! milliseconds. The `<` lines after it are the complete expected outputs. A zxid is written `epoch:counter`. To
//! regenerate the outputs, run `MENAGERIE_BLESS=1 cargo test -p menagerie-core --features replica --test it
//! zab::scripts::` and review the diff.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests may panic and read script files")]

use super::script;
use crate::log_capture::LogCapture;
use crate::subscriber::set_subscriber;

/// Defines one test per script, named after the script's file.
macro_rules! scenarios {
    ($($name:ident)*) => {
        $(#[test] fn $name() { script::check_script(stringify!($name)); })*

        #[test]
        fn every_script_has_a_test() {
            let mut files: Vec<String> = std::fs::read_dir(script::folder()).unwrap()
                .map(|file| file.unwrap().path().file_stem().unwrap().to_string_lossy().into_owned())
                .collect();
            files.sort();
            let mut tested = vec![$(stringify!($name).to_owned()),*];
            tested.sort();
            assert_eq!(files, tested);
        }
    };
}

scenarios! {
    acks_before_data_loss_do_not_count
    acks_from_an_earlier_epoch_are_ignored
    acks_truncated_from_an_observer_do_not_count
    complete_snapshot_keeps_the_vote
    damaged_follower_resyncs_by_snapshot
    demoted_voter_reconnects_as_observer
    disk_log_sync_counts_towards_the_sync_limit
    disk_log_sync_falls_back_to_snapshot
    disk_log_sync_is_retried_while_the_tree_is_disputed
    election_ignores_votes_after_data_loss
    empty_member_loses_its_vote_to_an_earlier_epoch
    epoch_ack_after_data_loss_does_not_count
    epoch_ack_counts_only_once
    follower_acks_only_durable_writes
    follower_installs_a_snapshot
    follower_pauses_reads_when_disk_backlog_is_full
    follower_resigns_immediately
    follower_switches_to_the_designated_leader
    follower_times_out_a_silent_leader
    follower_truncates_divergent_entries
    follower_with_stalled_disk_disconnects
    force_snapshot_sync_applies_to_up_to_date_learners
    forced_snapshot_keeps_possibly_acked_entries
    former_standalone_server_refuses_an_empty_leader
    gap_after_a_requested_snapshot_closes_the_link
    gap_in_a_diff_requests_a_snapshot
    gap_in_proposals_ends_following
    implausible_epoch_is_rejected
    lagging_learner_syncs_from_disk_log_then_window
    lagging_learner_without_probes_is_disconnected
    leader_commits_in_order_on_quorum_ack
    leader_handles_learner_requests
    leader_is_established_once_a_quorum_has_synced
    leader_keeps_synced_follower_while_it_waits_for_a_snapshot
    leader_limits_inflight_bytes_per_learner
    leader_pauses_commits_when_disk_backlog_is_full
    leader_rejects_learner_with_more_recent_history
    leader_steps_down_for_a_higher_accepted_epoch
    leader_steps_down_without_a_quorum
    leader_times_out_a_follower_that_is_silent_after_its_sync
    leader_times_out_a_learner_that_never_acks_newleader
    leader_waits_for_slow_snapshot_needed_for_quorum
    leader_with_slow_disk_hands_over
    leader_with_stalled_disk_steps_down
    learner_gives_up_early_when_both_leader_ports_are_down
    learner_joining_during_reconfig_gets_the_active_config
    learner_reconnects_with_backoff
    learner_rejects_a_lower_epoch
    learner_retries_for_the_whole_turn_of_a_claim
    learner_retries_while_leader_is_still_electing
    learners_may_connect_before_the_election_ends
    lone_member_joins_a_leader_without_a_visible_quorum
    member_votes_after_data_loss_only_once_synced
    member_without_history_accepts_a_conflicting_snapshot
    never_active_config_needs_no_epoch_quorum
    new_leader_steps_down_when_voters_defect
    newer_config_is_adopted_during_election
    next_turn_interrupts_a_learner_that_cannot_connect
    next_turn_interrupts_a_winner_without_a_quorum
    observer_receives_commits_by_inform
    out_of_order_commit_ends_following
    paused_follower_still_reports_active_sessions
    paused_reads_do_not_count_as_leader_silence
    pending_voter_counts_before_it_sees_the_reconfig
    promoted_observer_reconnects_as_follower
    proposal_from_a_later_epoch_is_rejected
    proposals_already_in_the_snapshot_are_skipped
    reconfig_is_rejected_without_a_synced_new_quorum
    reconfig_needs_a_joint_quorum
    reconnecting_follower_keeps_outstanding_proposals
    reconnecting_learners_do_not_sustain_a_leader
    removed_leader_hands_over
    requested_snapshot_may_precede_the_last_commit
    resigning_leader_commits_outstanding_proposals
    resigning_leader_waits_at_most_half_a_tick
    same_zxid_with_another_transaction_is_refused
    second_reconfig_activates_the_first
    single_member_elects_itself
    slow_log_search_falls_back_to_snapshot
    slow_observer_sync_does_not_extend_init_limit
    snapshot_after_a_lazy_trunc_suspends_voting
    snapshot_behind_the_shared_log_suspends_voting
    snapshot_with_pending_config_requires_the_active_config
    stale_vote_does_not_excuse_an_older_snapshot
    static_learner_gets_a_snapshot_with_a_pending_config
    static_learner_keeps_its_configured_members
    static_learner_refuses_a_change_of_voters
    static_observer_accepts_a_change_of_voters
    static_winner_copies_a_history_with_outdated_members
    superseded_learner_leaves_a_silent_winner
    superseded_learner_stays_with_a_confirmed_winner
    sync_limit_rejects_observers_but_not_voters
    sync_needs_a_joint_quorum
    sync_needs_a_ping_sent_after_it
    trunc_below_a_commit_that_is_sent_again_is_accepted
    trunc_below_committed_zxid_is_refused
    trunc_below_oldest_snapshot_requests_a_snapshot
    trunc_below_the_window_keeps_acked_proposals
    trunc_keeps_entries_that_the_leader_resends
    trunc_of_an_earlier_epoch_does_not_excuse_an_older_snapshot
    trunc_to_an_unknown_zxid_does_not_excuse_an_older_snapshot
    trunc_to_epoch_start_before_the_window_requests_a_snapshot
    trunc_to_epoch_start_keeps_that_epochs_entries
    truncated_reconfig_no_longer_counts
    unrequested_older_snapshot_suspends_voting
    unsolicited_ping_confirms_no_sync
    vote_is_resent_when_a_peer_starts_looking
    vote_received_before_the_election_is_replayed
    voter_that_rejoins_after_a_later_round_counts_again
    window_keeps_commits_that_the_leader_has_not_written
    zookeeper_learner_gets_no_trunc_across_epochs
    zookeeper_learner_gets_no_trunc_to_an_epoch_start
}

/// Regression test: a member with intact files logged only that damaged data was moved, which suggests a faulty disk.
#[test]
fn older_snapshot_logs_why_the_files_are_moved_aside() {
    let log = LogCapture::default();
    let _guard = set_subscriber(log.clone());
    script::check_script("unrequested_older_snapshot_suspends_voting");
    let lines = log.take();
    let is_explanation = |line: &String| line.starts_with("WARN") && line.contains("snapshot is older");
    assert!(lines.iter().any(is_explanation), "{lines:?}");
}
