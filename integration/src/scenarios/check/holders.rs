//! Checks mutual exclusion and fencing tokens, using the intervals in which clients were guaranteed to hold a resource.
//!
//! A hold starts at the line that the holder records once its guard is valid. It ends at the release, or at the last
//! deadline that the guard reported. A killed or paused holder therefore counts until that deadline.

use std::collections::{BTreeMap, BTreeSet};

use super::calls::RecordedRecipeCall;
use super::{RecipeHistory, RecipeViolation, violated_between};
use crate::scenarios::clock::MS;
use crate::scenarios::history::{RecipeHistoryEvent, RecipeHistoryLine, SESSION_ENDED};

/// How long a session is certain to survive after its member is paused, in nanoseconds. Clients ping every third of the
/// session timeout, so this is two thirds of the shortest timeout, less the time to report a ping to the leader.
const MIN_SESSION_SURVIVAL: i64 = 2_200 * MS;
/// How long a resumed member may take to learn which of its sessions have expired, in nanoseconds.
const MAX_RESUME_LAG: i64 = 1_000 * MS;

/// An interval in which a client was guaranteed to hold a resource.
#[derive(Clone, Debug)]
struct ResourceHoldInterval<'a> {
    line: &'a RecipeHistoryLine,
    session: Option<i64>,
    token: i64,
    share: i64,
    from: i64,
    to: i64,
}

/// Checks every resource that `is_selected` accepts: its holders' shares never exceed `limit`, and the tokens of
/// exclusive holders increase. Returns the number of holds with a non-empty interval.
///
/// # Errors
/// Returns the first time at which the limit was exceeded, or a token that did not increase.
pub fn check(
    history: &RecipeHistory,
    limit: i64,
    is_selected: impl Fn(&str) -> bool,
) -> Result<usize, RecipeViolation> {
    let mut count = 0;
    for holds in holds(history, is_selected).values() {
        let certain: Vec<ResourceHoldInterval<'_>> = holds.iter().filter(|hold| hold.to > hold.from).cloned().collect();
        check_shares(&certain, limit)?;
        check_tokens(history, holds, limit)?;
        count += certain.len();
    }
    Ok(count)
}

/// Checks that none of `calls` both started and succeeded during a single hold of `subject`.
///
/// # Errors
/// Returns the first call that did.
pub fn check_none_within(
    history: &RecipeHistory,
    subject: &str,
    calls: &BTreeMap<i64, RecordedRecipeCall<'_>>,
) -> Result<(), RecipeViolation> {
    let holds = holds(history, |held| held == subject);
    for call in calls.values() {
        let Some((done, _)) = call.done else { continue };
        let is_around = |hold: &&ResourceHoldInterval<'_>| hold.from < call.invoked.at && done.at < hold.to;
        if let Some(hold) = holds.values().flatten().find(is_around) {
            let message = format!("a call by {} completed while {} was a holder", done.client, hold.line.client);
            return Err(RecipeViolation { message, subject: subject.to_owned(), interval: (hold.from, done.at) });
        }
    }
    Ok(())
}

/// Checks that the tokens of the fenced writes to `subject` never decrease.
///
/// # Errors
/// A write had a lower token than the write before it.
pub fn check_writes(history: &RecipeHistory, subject: &str) -> Result<(), RecipeViolation> {
    let mut writes = BTreeMap::new();
    for line in history.about(subject) {
        if let RecipeHistoryEvent::Wrote { version, token } = line.event {
            writes.insert(version, (token, line));
        }
    }
    for ((token, first), (next, line)) in writes.values().zip(writes.values().skip(1)) {
        if next < token {
            return violated_between(first, line, format!("written under the token {next} after {token}"));
        }
    }
    Ok(())
}

/// Returns, for each selected resource, the intervals in which a client was guaranteed to hold it.
fn holds(history: &RecipeHistory, is_selected: impl Fn(&str) -> bool) -> BTreeMap<&str, Vec<ResourceHoldInterval<'_>>> {
    let mut all: BTreeMap<i64, ResourceHoldInterval<'_>> = BTreeMap::new();
    // The hold ids of each client, and the clients that have shut down. A client can still record lines after its
    // shutdown.
    let (mut held_by, mut shut_down) = (BTreeMap::<&str, Vec<i64>>::new(), BTreeSet::new());
    for line in &history.lines {
        match line.event {
            RecipeHistoryEvent::Held { id, token, share, until }
                if is_selected(&line.subject) && !shut_down.contains(line.client.as_str()) =>
            {
                all.insert(id, ResourceHoldInterval { line, session: None, token, share, from: line.at, to: until });
                held_by.entry(&line.client).or_default().push(id);
            }
            RecipeHistoryEvent::Session { id, session } => {
                if let Some(hold) = all.get_mut(&id) {
                    hold.session = Some(session);
                }
            }
            RecipeHistoryEvent::Valid { id, until } => {
                if let Some(hold) = all.get_mut(&id) {
                    hold.to = hold.to.max(until);
                }
            }
            RecipeHistoryEvent::Ended { id, at } => {
                if let Some(hold) = all.get_mut(&id) {
                    hold.to = hold.to.min(at);
                }
            }
            // A shutdown closes the client's session, which ends its holds.
            RecipeHistoryEvent::Shutdown => {
                shut_down.insert(line.client.as_str());
                for id in held_by.remove(line.client.as_str()).unwrap_or_default() {
                    if let Some(hold) = all.get_mut(&id) {
                        hold.to = hold.to.min(line.at);
                    }
                }
            }
            _ => {}
        }
    }
    let pauses = history.pauses();
    let mut by_resource: BTreeMap<&str, Vec<ResourceHoldInterval<'_>>> = BTreeMap::new();
    let session_end = |line: &RecipeHistoryLine| match &line.event {
        RecipeHistoryEvent::Fact(session) => Some((session.parse().ok()?, line.at)),
        _ => None,
    };
    let session_ends: BTreeMap<i64, i64> = history.about(SESSION_ENDED).filter_map(session_end).collect();
    for mut hold in all.into_values().map(|hold| trim_for_pauses(hold, &pauses)) {
        if let Some(end) = hold.session.and_then(|session| session_ends.get(&session)) {
            hold.to = hold.to.min(*end);
        }
        by_resource.entry(&hold.line.subject).or_default().push(hold);
    }
    by_resource
}

/// Shortens the interval in which a client counts as holding a resource, if a member was paused during it.
///
/// A member that resumes from a pause may answer pings for a session that the quorum has expired, so the client's guard
/// can report a deadline that is too late. The interval therefore ends when the session could first have expired. It
/// becomes empty if it starts between that time and `MAX_RESUME_LAG` after the member resumes. A pause has no effect if
/// its length plus that lag is at most `MIN_SESSION_SURVIVAL`.
fn trim_for_pauses<'a>(mut hold: ResourceHoldInterval<'a>, pauses: &[(i64, i64)]) -> ResourceHoldInterval<'a> {
    for (from, resumed) in pauses {
        let (may_expire_at, recovered_at) = (from + MIN_SESSION_SURVIVAL, resumed.saturating_add(MAX_RESUME_LAG));
        if may_expire_at < recovered_at && hold.from < recovered_at && hold.to > may_expire_at {
            hold.to = hold.to.min(may_expire_at);
        }
    }
    hold
}

fn check_shares(holds: &[ResourceHoldInterval<'_>], limit: i64) -> Result<(), RecipeViolation> {
    // At equal times, process the end of a hold before the start of another.
    let begins = holds.iter().map(|hold| (hold.from, 1, hold));
    let ends = holds.iter().map(|hold| (hold.to, 0, hold));
    let mut moments: Vec<_> = begins.chain(ends).collect();
    moments.sort_by_key(|(at, begins, _)| (*at, *begins));
    let mut held: Vec<&ResourceHoldInterval<'_>> = Vec::new();
    for (at, begins, hold) in moments {
        if begins == 0 {
            held.retain(|other| other.from != hold.from || other.line != hold.line);
            continue;
        }
        held.push(hold);
        let sum: i64 = held.iter().map(|hold| hold.share).sum();
        if sum > limit {
            let names: Vec<String> = held.iter().map(|it| format!("{} (token {})", it.line.client, it.token)).collect();
            let from = held.iter().map(|hold| hold.from).min().unwrap_or(at);
            let message = format!("{sum} of {limit} are held at {at}, by {}", names.join(" and "));
            return Err(RecipeViolation { message, subject: hold.line.subject.clone(), interval: (from, at) });
        }
    }
    Ok(())
}

/// Checks that each exclusive hold has a higher token than every earlier hold, exclusive or not. A holder that resumes
/// its own hold may keep its token.
fn check_tokens(
    history: &RecipeHistory,
    holds: &[ResourceHoldInterval<'_>],
    limit: i64,
) -> Result<(), RecipeViolation> {
    let mut sorted: Vec<&ResourceHoldInterval<'_>> = holds.iter().collect();
    sorted.sort_by_key(|hold| hold.from);
    let mut highest: Option<&ResourceHoldInterval<'_>> = None;
    for next in sorted {
        if let Some(first) = highest.filter(|first| next.token <= first.token) {
            // A holder keeps its token across a disconnection, and across sessions if it reclaims a durable lock.
            let is_reclaimed =
                || history.facts(&next.line.subject).any(|fact| fact == format!("reclaimed {}", next.token));
            let is_resumed = next.token == first.token
                && next.line.client == first.line.client
                && (next.session == first.session || is_reclaimed());
            if next.share == limit && next.to > next.from && !is_resumed {
                let message = format!("token {} of {} follows {}", next.token, next.line.client, first.token);
                let (subject, interval) = (next.line.subject.clone(), (first.from, next.from));
                return Err(RecipeViolation { message, subject, interval });
            }
        }
        highest = highest.filter(|first| first.token > next.token).or(Some(next));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenarios::check::tests::history_of;

    const FAR: i64 = 1_000_000 * MS;

    fn check_lines(lines: &str, limit: i64) -> Result<usize, RecipeViolation> {
        check(&history_of(lines), limit, |subject| subject == "lock")
    }

    #[test]
    fn detects_two_valid_holders() {
        assert!(check_lines(&format!("a lock held 1 5 1 {FAR}, b lock held 2 6 1 {FAR}"), 1).is_err());
        assert_eq!(
            check_lines(&format!("a lock held 1 5 1 {FAR}, a lock ended 1 {}, b lock held 2 6 1 {FAR}", 2 * MS), 1),
            Ok(2)
        );
        assert_eq!(check_lines(&format!("a lock held 1 5 1 {FAR}, b other held 2 6 1 {FAR}"), 1), Ok(1));
    }

    /// A killed holder records nothing further, so its hold ends only at the last deadline that its guard reported.
    #[test]
    fn hold_lasts_until_the_guard_deadline() {
        let next = format!("b lock held 2 6 1 {FAR}");
        assert!(check_lines(&format!("a lock held 1 5 1 {}, {next}", 3 * MS), 1).is_err());
        assert_eq!(check_lines(&format!("a lock held 1 5 1 {}, {next}", 2 * MS), 1), Ok(2));
        assert!(check_lines(&format!("a lock held 1 5 1 {}, a lock valid 1 {FAR}, {next}", 2 * MS), 1).is_err());
        assert_eq!(check_lines(&format!("a lock held 1 5 1 {FAR}, a client over, {next}"), 1), Ok(2));
        assert!(check_lines(&format!("a lock held 1 5 1 {FAR}, c client over, {next}"), 1).is_err());
        assert_eq!(check_lines(&format!("a client over, a lock held 1 5 1 {FAR}, {next}"), 1), Ok(1));
    }

    #[test]
    fn permits_are_added_up() {
        let two = format!("a lock held 1 5 2 {FAR}, b lock held 2 6 1 {FAR}");
        assert_eq!(check_lines(&two, 3), Ok(2));
        assert!(check_lines(&format!("{two}, c lock held 3 4 1 {FAR}"), 3).is_err());
    }

    #[test]
    fn detects_token_that_does_not_increase() {
        let first = format!("a lock held 1 5 1 {FAR}, a lock ended 1 {}", 2 * MS);
        assert!(check_lines(&format!("{first}, b lock held 2 4 1 {FAR}"), 1).is_err());
        assert!(check_lines(&format!("{first}, b lock held 2 5 1 {FAR}"), 1).is_err());
        assert_eq!(check_lines(&format!("{first}, a lock held 2 5 1 {FAR}"), 1), Ok(2));
        let new_session = format!("a lock held 2 5 1 {FAR}, a lock session 2 9");
        assert!(check_lines(&format!("{first}, {new_session}"), 1).is_err());
        assert_eq!(check_lines(&format!("{first}, a lock fact reclaimed 5, {new_session}"), 1), Ok(2));
        assert!(check_lines(&format!("{first}, b lock held 2 4 3 {FAR}"), 3).is_err(), "a writer after a later reader");
    }

    #[test]
    fn a_hold_ends_with_its_session() {
        let (first, next) =
            (format!("a lock held 1 5 1 {FAR}, a lock session 1 9"), format!("b lock held 2 6 1 {FAR}"));
        assert_eq!(check_lines(&format!("{first}, s session-ended fact 9, {next}"), 1), Ok(2));
        assert!(check_lines(&format!("{first}, s session-ended fact 8, {next}"), 1).is_err());
        assert!(check_lines(&format!("{first}, {next}, s session-ended fact 9"), 1).is_err());
    }

    /// After a member is paused for four seconds, a hold may have ended before its guard's deadline.
    #[test]
    fn hold_is_shortened_by_a_long_member_pause() {
        let pause = |to: i64| {
            let lines = format!("1000000 m member-1 paused, {to} m member-1 resumed, 2000000 a lock held 1 5 1 {FAR}");
            format!("{lines}, {} b lock held 2 6 1 {FAR}", 3_000 * MS)
        };
        let check_lines = |lines: String| {
            let lines = lines.split(", ").map(str::parse).collect::<Result<_, _>>();
            check(&RecipeHistory { lines: lines.unwrap_or_default() }, 1, |subject| subject == "lock")
        };
        assert_eq!(check_lines(pause(4_000 * MS)), Ok(1));
        assert!(check_lines(pause(2 * MS)).is_err(), "the pause was too short for a session to expire");
    }

    #[test]
    fn detects_call_completed_during_a_hold() {
        let check_lines = |lines: &str| {
            let history = history_of(lines);
            check_none_within(&history, "lock", &crate::scenarios::check::calls::of(&history, "wait"))
        };
        let held = format!("a lock held 1 5 1 {FAR}");
        assert!(check_lines(&format!("{held}, b wait asked 2 0, b wait done 2 0")).is_err());
        assert!(check_lines(&format!("b wait asked 2 0, {held}, b wait done 2 0")).is_ok());
        assert!(check_lines(&format!("{held}, b wait asked 2 0, a lock ended 1 {}, b wait done 2 0", 3 * MS)).is_ok());
    }

    #[test]
    fn detects_write_with_stale_token() {
        assert!(check_writes(&history_of("b lock wrote 2 6, a lock wrote 1 5, b lock wrote 3 6"), "lock").is_ok());
        assert!(check_writes(&history_of("b lock wrote 1 6, a lock wrote 2 5"), "lock").is_err());
    }
}
