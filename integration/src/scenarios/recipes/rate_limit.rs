//! Rate limits: no interval contains more permits than the limit allows.

use std::time::Duration;

use menagerie_recipes::RateLimit;

use super::prelude::*;

const NAME: &str = "rate-limit";
const COUNT: u32 = 10;
const PER: Duration = Duration::from_secs(1);
/// The tolerated difference between the members' clocks, in nanoseconds.
const MAX_CLOCK_SKEW: i64 = 50 * MS;

/// The `rate-limit` scenario: actors acquire permits. No interval may contain more than one burst of `COUNT` permits
/// plus the refill.
#[derive(Debug)]
pub struct RateLimitScenario;

impl RecipeScenario for RateLimitScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let limit = RateLimit::at("/rate-limit", COUNT, PER).on(&actor.client);
        let step = |_| async {
            let waits = actor.is_settling || actor.one_in(2);
            let acquire =
                async { if waits { limit.acquire().await.map(|()| true) } else { limit.try_acquire().await } };
            actor
                .record_or_cancel(NAME, (actor.journal.id(), 0), acquire, |granted| granted.then_some(0))
                .await
                .map(drop)
        };
        actor.concurrently(step).await
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        let calls = calls::of(history, NAME);
        // Each permit was granted between the start and the end of its call.
        let mut granted: Vec<_> = calls.values().filter_map(|call| Some((call.done?.0.at, call.invoked.at))).collect();
        granted.sort_unstable();
        for (_, from) in &granted {
            let index = granted.partition_point(|(to, _)| to < from);
            let mut within = 0;
            for (to, start) in &granted[index..] {
                within += i64::from(start >= from);
                let max = i64::from(COUNT) + i64::from(COUNT) * (to - from + MAX_CLOCK_SKEW) / PER.as_nanos() as i64;
                if within > max {
                    let message = format!("{within} permits in {} ms, but the limit is {max}", (to - from) / MS);
                    return Err(RecipeViolation { message, subject: NAME.to_owned(), interval: (*from, *to) });
                }
            }
        }
        Ok(granted.len())
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec!["/rate-limit".to_owned()]
    }

    fn needs_accurate_clocks(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permits(count: u32) -> RecipeHistory {
        let calls = (0..count).map(|id| format!("a rate-limit asked {id} 0, a rate-limit done {id} 0"));
        history_of(&calls.collect::<Vec<_>>().join(", "))
    }

    #[test]
    fn permits_granted_during_a_slow_call_are_counted() {
        let starts = (0..=COUNT).map(|id| format!("a rate-limit asked {id} 0"));
        let ends = (0..=COUNT).rev().map(|id| format!("a rate-limit done {id} 0"));
        let history = history_of(&starts.chain(ends).collect::<Vec<_>>().join(", "));
        assert!(RateLimitScenario.check(&history).is_err());
    }

    #[test]
    fn exceeding_the_limit_is_found() {
        assert_eq!(RateLimitScenario.check(&permits(COUNT)), Ok(COUNT as usize));
        assert!(RateLimitScenario.check(&permits(COUNT + 2)).is_err());
    }
}
