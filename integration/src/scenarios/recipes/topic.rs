//! Topics: every subscriber reads every published message once, in the same order.

use futures_util::StreamExt;
use menagerie_recipes::Topic;
use menagerie_recipes::topic::{Retention, Start, Token};

use super::prelude::*;

const NAME: &str = "topic";
const PUBLISH: &str = "topic-publish";

/// The `topic` scenario.
#[derive(Debug)]
pub struct Topics;

/// The position of a reader: the number of messages read, and the token of the last one.
#[derive(Default)]
struct Cursor(i64, Option<Token>);

fn topic(actor: &Actor) -> Topic<i64> {
    Topic::at("/topic").on(&actor.client).retention(Retention::Forever)
}

#[async_trait]
impl Scenario for Topics {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &Actor) -> Outcome {
        if actor.one_in(2) {
            return publish(actor).await;
        }
        let mut cursor: Cursor = actor.unstash().filter(|_| !actor.one_in(4)).unwrap_or_default();
        let outcome = actor.cancel_within(400, read(actor, &mut cursor, i64::MAX)).await;
        actor.stash(cursor);
        outcome
    }

    /// Reads all messages, with a second subscription that resumes where the first one stopped.
    async fn settle(&self, actor: &Actor) -> Outcome {
        if !actor.journal.has_fact(NAME, actor.number) {
            publish(actor).await?;
            actor.journal.record_fact(NAME, actor.number);
        }
        actor.rendezvous(NAME).await;
        actor.client.sync("/topic").await?;
        let (length, mut cursor) = (topic(actor).len().await? as i64, Cursor::default());
        read(actor, &mut cursor, length / 2).await?;
        read(actor, &mut cursor, length).await
    }

    fn check(&self, history: &History) -> Result<usize, Violation> {
        let read = calls::check_order(history, NAME)?;
        for (id, call) in calls::of(history, PUBLISH) {
            if let (Some((line, _)), false) = (call.done, read.contains(&id)) {
                return Err(Violation::at(line, format!("message {id} was published, but never delivered")));
            }
        }
        Ok(read.len())
    }

    fn check_commits(&self, _history: &History, commits: &Commits<'_>) -> Outcome {
        commits.check_childless("/topic/receipts")
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec!["/topic/*".to_owned()]
    }
}

async fn publish(actor: &Actor) -> Outcome {
    let (topic, id) = (topic(actor), actor.journal.id());
    actor.operation(PUBLISH, (id, 0), topic.publish(&id), |()| Some(0)).await
}

/// Subscribes at `cursor` and advances it until `length` messages have been read.
async fn read(actor: &Actor, cursor: &mut Cursor, length: i64) -> Outcome {
    let mut messages = topic(actor).subscribe(cursor.1.map_or(Start::Beginning, Start::Token)).await?;
    while cursor.0 < length {
        let message = messages.next().await.ok_or_else(|| Failure::Aborted("the subscription ended".to_owned()))??;
        actor.journal.record(NAME, Event::Found { position: cursor.0, value: message.payload });
        *cursor = Cursor(cursor.0 + 1, Some(message.token));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_message_is_found() {
        let published = "a topic-publish asked 7 0, a topic-publish done 7 0";
        assert_eq!(Topics.check(&history_of(&format!("{published}, b topic found 0 7"))), Ok(1));
        assert!(Topics.check(&history_of(&format!("{published}, b topic found 0 8"))).is_err());
    }
}
