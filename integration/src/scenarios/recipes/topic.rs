//! Topics: every subscriber reads every published message once, in the same order.

use std::collections::BTreeMap;

use futures_util::StreamExt;
use menagerie_recipes::Topic;
use menagerie_recipes::topic::{TopicResumeToken, TopicRetentionPolicy, TopicStartPosition};

use super::prelude::*;

const NAME: &str = "topic";
const PUBLISH: &str = "topic-publish";
/// The path and the history subject of a second topic, which retains few messages. Only the simulation uses it.
const TRIMMED: &str = "/topic/trimmed";
/// The history subject that lists two consecutive messages of a subscriber, and the number missed between them.
const GAP: &str = "topic-gap";

/// The `topic` scenario: actors publish and subscribe. Every subscriber must read every published message once, in the
/// same order.
#[derive(Debug)]
pub struct TopicScenario;

/// The position of a reader: the number of messages read, and the token of the last one.
#[derive(Default)]
struct TopicScenarioCursor(i64, Option<TopicResumeToken>);

fn topic(actor: &RecipeScenarioActor) -> Topic<i64> {
    Topic::at("/topic").on(&actor.client).retention(TopicRetentionPolicy::Forever)
}

impl RecipeScenario for TopicScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        if actor.journal.is_simulated() && actor.one_in(3) {
            return use_trimmed_topic(actor).await;
        }
        if actor.one_in(2) {
            return publish(actor).await;
        }
        let mut cursor: TopicScenarioCursor = actor.unstash().filter(|_| !actor.one_in(4)).unwrap_or_default();
        let outcome = actor.cancel_within(400, read(actor, &mut cursor, i64::MAX)).await;
        actor.stash(cursor);
        outcome
    }

    /// Reads all messages, with a second subscription that resumes where the first one stopped.
    async fn settle(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        if !actor.journal.has_fact(NAME, actor.number) {
            publish(actor).await?;
            actor.journal.record_fact(NAME, actor.number);
        }
        actor.rendezvous(NAME).await;
        actor.client.sync("/topic").await?;
        let (length, mut cursor) = (topic(actor).len().await? as i64, TopicScenarioCursor::default());
        read(actor, &mut cursor, length / 2).await?;
        read(actor, &mut cursor, length).await
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        let read = calls::check_order(history, NAME)?;
        for (id, call) in calls::of(history, PUBLISH) {
            if let (Some((line, _)), false) = (call.done, read.contains(&id)) {
                return violated(line, format!("message {id} was published, but never delivered"));
            }
            if call.has_failed && read.contains(&id) {
                return violated(call.invoked, format!("message {id} was delivered, but its publish failed"));
            }
        }
        Ok(read.len())
    }

    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        let (directory, mut messages) = (format!("{TRIMMED}/messages"), BTreeMap::new());
        commits.replay(|tree| {
            let read =
                |name: String| Some((name.clone(), decimal(tree.node(&format!("{directory}/{name}"))?.data()?)?));
            messages.extend(children(tree, &directory).into_iter().filter_map(read));
            Ok(())
        })?;
        let order: Vec<i64> = messages.into_values().collect();
        for gap in history.facts(GAP) {
            let (previous, next, missed): (i64, i64, usize) = require(serde_json::from_str(gap))?;
            let expected = order.iter().skip_while(|id| **id != previous).nth(missed + 1);
            ensure!(expected == Some(&next), "{missed} reported as missed between {previous} and {next} in {order:?}");
        }
        check_exactly_once(history, TRIMMED, &order)?;
        commits.check_childless("/topic/receipts")
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec!["/topic/*".to_owned()]
    }
}

async fn publish(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    let (topic, id) = (topic(actor), actor.journal.id());
    actor.record_or_cancel(PUBLISH, (id, 0), topic.publish(&id), |()| Some(0)).await
}

/// Alternates between publishing and reading. Every read must complete, because the newest message is always retained.
async fn use_trimmed_topic(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    let retention = TopicRetentionPolicy::Last(1 + actor.random_below(3));
    let topic = Topic::<i64>::at(TRIMMED).on(&actor.client).retention(retention);
    let earlier = actor.journal.facts(TRIMMED);
    let (mut messages, mut previous) = (topic.subscribe(TopicStartPosition::Now).await?, None::<i64>);
    for _ in 0..3 {
        for _ in 0..=actor.random_below(3) {
            let id = actor.journal.id();
            actor.record_call(TRIMMED, (id, 0), topic.publish(&id), |()| Some(0)).await?;
            actor.journal.record_fact(TRIMMED, id);
        }
        let message = require(messages.next().await.ok_or("the subscription ended"))??;
        ensure!(!earlier.contains(&message.payload.to_string()), "{message:?} is older than the subscription");
        ensure!(message.is_missed_exact, "{message:?} has no exact count of missed messages");
        if let Some(previous) = previous.replace(message.payload) {
            actor.journal.record_fact(GAP, format!("[{previous},{},{}]", message.payload, message.missed));
        }
        if actor.one_in(3) {
            messages = topic.subscribe(TopicStartPosition::Token(message.token)).await?;
        }
    }
    Ok(())
}

/// Subscribes at `cursor` and advances it until `length` messages have been read.
async fn read(actor: &RecipeScenarioActor, cursor: &mut TopicScenarioCursor, length: i64) -> ScenarioStepResult {
    let mut messages =
        topic(actor).subscribe(cursor.1.map_or(TopicStartPosition::Beginning, TopicStartPosition::Token)).await?;
    while cursor.0 < length {
        let message =
            messages.next().await.ok_or_else(|| ScenarioStepError::Aborted("the subscription ended".to_owned()))??;
        actor.journal.record(NAME, RecipeHistoryEvent::Found { position: cursor.0, value: message.payload });
        *cursor = TopicScenarioCursor(cursor.0 + 1, Some(message.token));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_message_is_found() {
        let published = "a topic-publish asked 7 0, a topic-publish done 7 0";
        assert_eq!(TopicScenario.check(&history_of(&format!("{published}, b topic found 0 7"))), Ok(1));
        assert!(TopicScenario.check(&history_of(&format!("{published}, b topic found 0 8"))).is_err());
    }

    #[test]
    fn a_delivery_despite_a_failed_publish_is_found() {
        let unknown = "a topic-publish asked 7 0, b topic found 0 7";
        assert_eq!(TopicScenario.check(&history_of(unknown)), Ok(1));
        assert!(TopicScenario.check(&history_of(&format!("{unknown}, a topic-publish failed 7"))).is_err());
    }
}
