//! Checks of recorded calls and their results. A call without a recorded outcome may or may not have taken effect.

use std::collections::{BTreeMap, BTreeSet};

use super::{RecipeHistory, RecipeViolation, violated, violated_between};
use crate::scenarios::history::{RecipeHistoryEvent, RecipeHistoryLine};

/// A recorded call, with its result if it succeeded.
#[derive(Clone, Copy, Debug)]
pub struct RecordedRecipeCall<'a> {
    /// The line recorded before the call.
    pub invoked: &'a RecipeHistoryLine,
    /// The call's argument.
    pub value: i64,
    /// The line recorded after the call succeeded, and the result.
    pub done: Option<(&'a RecipeHistoryLine, i64)>,
    /// True if the call reported that it had no effect.
    pub has_failed: bool,
}

/// Returns all calls on `subject`, by id.
pub fn of<'a>(history: &'a RecipeHistory, subject: &'a str) -> BTreeMap<i64, RecordedRecipeCall<'a>> {
    let mut calls = BTreeMap::new();
    for line in history.about(subject) {
        match line.event {
            RecipeHistoryEvent::Invoked { id, value } => {
                calls.insert(id, RecordedRecipeCall { invoked: line, value, done: None, has_failed: false });
            }
            RecipeHistoryEvent::Failed { id } => {
                if let Some(call) = calls.get_mut(&id) {
                    call.has_failed = true;
                }
            }
            RecipeHistoryEvent::Done { id, value } => {
                if let Some(call) = calls.get_mut(&id) {
                    call.done = Some((line, value));
                }
            }
            _ => {}
        }
    }
    calls
}

/// Checks that the calls on `subject` returned distinct results, and returns the number of successful calls.
///
/// # Errors
/// Two calls returned the same result.
pub fn check_unique(history: &RecipeHistory, subject: &str) -> Result<usize, RecipeViolation> {
    let mut seen: BTreeMap<i64, &RecipeHistoryLine> = BTreeMap::new();
    for (line, value) in of(history, subject).into_values().filter_map(|call| call.done) {
        if let Some(first) = seen.insert(value, line) {
            return violated_between(first, line, format!("{} and {} both got {value}", first.client, line.client));
        }
    }
    Ok(seen.len())
}

/// Checks that each successful call on `subject` returned a higher number than every call that completed before it
/// started.
///
/// # Errors
/// Returns the first call that did not.
pub fn check_increasing(history: &RecipeHistory, subject: &str) -> Result<(), RecipeViolation> {
    let (mut highest, mut floors) = (i64::MIN, BTreeMap::new());
    for line in history.about(subject) {
        match line.event {
            RecipeHistoryEvent::Invoked { id, .. } => drop(floors.insert(id, (highest, line.at))),
            RecipeHistoryEvent::Done { id, value } => {
                if let Some((floor, at)) = floors.remove(&id)
                    && value <= floor
                {
                    let message =
                        format!("{} got {value}, although {floor} was returned before its call started", line.client);
                    return Err(RecipeViolation { message, subject: subject.to_owned(), interval: (at, line.at) });
                }
                highest = highest.max(value);
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks the additions to a counter that started at 0, and returns the number that succeeded.
///
/// Each addition must build on the earlier ones. The final value must include all successful additions, and may include
/// additions with an unknown outcome.
///
/// # Errors
/// Two additions were applied to the same value, or the final value is impossible.
pub fn check_sum(history: &RecipeHistory, subject: &str) -> Result<usize, RecipeViolation> {
    let (mut spans, mut unconfirmed) = (BTreeMap::new(), 0);
    for call in of(history, subject).into_values().filter(|call| !call.has_failed) {
        match call.done {
            Some((line, post)) => {
                if let Some((_, other)) = spans.insert(post, (post - call.value, line)) {
                    let message = format!("additions by {} and {} both returned {post}", other.client, line.client);
                    return violated(line, message);
                }
            }
            None => unconfirmed += call.value,
        }
    }
    for ((post, _), (next, (pre, line))) in spans.iter().zip(spans.iter().skip(1)) {
        if pre < post {
            return violated(line, format!("the addition from {pre} to {next} overlaps the one up to {post}"));
        }
    }
    let confirmed: i64 = spans.iter().map(|(post, (pre, _))| post - pre).sum();
    let highest = spans.last_key_value().map_or(0, |(post, _)| *post);
    for line in history.about(subject) {
        if let RecipeHistoryEvent::Found { value, .. } = line.event
            && !(confirmed.max(highest)..=confirmed + unconfirmed).contains(&value)
        {
            let message = format!(
                "the final value is {value}, but {confirmed} was added and at most {unconfirmed} more may have been"
            );
            return violated(line, message);
        }
    }
    Ok(spans.len())
}

/// Checks that all readers found the same value at each position, and each value at only one position. Returns the
/// values.
///
/// # Errors
/// Returns the first read that contradicts an earlier one.
pub fn check_order(history: &RecipeHistory, subject: &str) -> Result<BTreeSet<i64>, RecipeViolation> {
    let (mut values, mut positions) = (BTreeMap::new(), BTreeMap::new());
    for line in history.about(subject) {
        let RecipeHistoryEvent::Found { position, value } = line.event else { continue };
        let (known, known_position) =
            (*values.entry(position).or_insert(value), *positions.entry(value).or_insert(position));
        if known != value {
            let message = format!("found {value} at position {position}, where an earlier read found {known}");
            return violated(line, message);
        }
        if known_position != position {
            return violated(line, format!("found {value} at both positions {position} and {known_position}"));
        }
    }
    Ok(positions.into_keys().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenarios::check::tests::history_of;

    #[test]
    fn detects_duplicate_result() {
        assert_eq!(check_unique(&history_of("a n asked 1 0, a n done 1 7, b n asked 2 0, b n done 2 8"), "n"), Ok(2));
        assert!(check_unique(&history_of("a n asked 1 0, a n done 1 7, b n asked 2 0, b n done 2 7"), "n").is_err());
    }

    #[test]
    fn detects_decreasing_result() {
        assert!(check_increasing(&history_of("a n asked 1 0, b n asked 2 0, a n done 1 7, b n done 2 6"), "n").is_ok());
        assert!(
            check_increasing(&history_of("a n asked 1 0, a n done 1 7, b n asked 2 0, b n done 2 6"), "n").is_err()
        );
    }

    #[test]
    fn detects_lost_or_duplicated_addition() {
        let two = "a n asked 1 3, a n done 1 3, b n asked 2 4, b n done 2 7";
        assert_eq!(check_sum(&history_of(&format!("{two}, x n found 0 7")), "n"), Ok(2));
        assert!(check_sum(&history_of(&format!("{two}, x n found 0 10")), "n").is_err());
        assert!(check_sum(&history_of(&format!("{two}, x n found 0 3")), "n").is_err());
        let maybe = "c n asked 3 5";
        assert_eq!(check_sum(&history_of(&format!("{two}, {maybe}, x n found 0 12")), "n"), Ok(2));
        assert_eq!(check_sum(&history_of(&format!("{two}, {maybe}, x n found 0 7")), "n"), Ok(2));
        // Both additions started from 0.
        assert!(check_sum(&history_of("a n asked 1 3, a n done 1 3, b n asked 2 4, b n done 2 4"), "n").is_err());
        assert!(check_sum(&history_of("a n asked 1 3, a n done 1 3, b n asked 2 3, b n done 2 3"), "n").is_err());
    }

    #[test]
    fn detects_failed_addition_that_was_applied() {
        let failed = "a n asked 1 3, a n failed 1";
        assert_eq!(check_sum(&history_of(&format!("{failed}, x n found 0 0")), "n"), Ok(0));
        assert!(check_sum(&history_of(&format!("{failed}, x n found 0 3")), "n").is_err());
    }

    #[test]
    fn detects_inconsistent_order() {
        let seen = "a t found 0 5, a t found 1 6, b t found 0 5";
        assert_eq!(check_order(&history_of(seen), "t"), Ok([5, 6].into()));
        assert!(check_order(&history_of(&format!("{seen}, b t found 1 7")), "t").is_err());
        assert!(check_order(&history_of(&format!("{seen}, b t found 2 6")), "t").is_err());
    }
}
