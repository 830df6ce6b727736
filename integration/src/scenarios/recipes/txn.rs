//! Transactions: transfers between accounts are serializable, applied at most once, and preserve the total.

use menagerie_recipes::OptimisticTxnRunner;

use super::prelude::*;

const NAME: &str = "txn";
const ACCOUNTS: [&str; 3] = ["/txn/ann", "/txn/bob", "/txn/cid"];
/// The znode that stores the id of the last transaction.
const LAST: &str = "/txn/last";

/// The `txn` scenario: actors transfer amounts between three accounts. The transfers must be serializable, applied at
/// most once, and preserve the total.
#[derive(Debug)]
pub struct OptimisticTxnScenario;

impl RecipeScenario for OptimisticTxnScenario {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn act(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        actor.concurrently(|_| transfer(actor)).await
    }

    async fn finish(&self, actor: &RecipeScenarioActor) -> ScenarioStepResult {
        let mut total = 0;
        for account in ACCOUNTS {
            total += match actor.client.get_data(account).await {
                Err(error) if error.is_no_node() => 0,
                result => require(decimal(&result?.0).ok_or("a balance is not a number"))?,
            };
        }
        ensure!(total == 0, "the final balances add up to {total}");
        Ok(())
    }

    fn check(&self, history: &RecipeHistory) -> Result<usize, RecipeViolation> {
        calls::check_unique(history, NAME)
    }

    fn check_commits(&self, history: &RecipeHistory, commits: &SimCommittedState<'_>) -> ScenarioStepResult {
        check_exactly_once(history, NAME, &commits.values(LAST, decimal)?)
    }

    fn required_paths(&self, _actors: usize) -> Vec<String> {
        vec!["/txn".to_owned()]
    }

    fn lasting_paths(&self) -> Vec<String> {
        vec!["/txn/*".to_owned()]
    }
}

/// Runs one transfer. Records the id of the preceding transaction as the call's result, which must be unique.
async fn transfer(actor: &RecipeScenarioActor) -> ScenarioStepResult {
    let (transactions, id) = (OptimisticTxnRunner::new().on(&actor.client), actor.journal.id());
    let (from, amount) = (actor.random_below(ACCOUNTS.len()), 1 + actor.random_below(9) as i64);
    let to = (from + 1 + actor.random_below(ACCOUNTS.len() - 1)) % ACCOUNTS.len();
    let transfer = transactions.run(|txn| async move {
        let mut balances = [0_i64; ACCOUNTS.len()];
        for (balance, account) in balances.iter_mut().zip(ACCOUNTS) {
            *balance = txn.get(account).await?.unwrap_or(0);
        }
        let previous: i64 = txn.get(LAST).await?.unwrap_or(0);
        txn.set(ACCOUNTS[from], &(balances[from] - amount))?;
        txn.set(ACCOUNTS[to], &(balances[to] + amount))?;
        txn.set(LAST, &id)?;
        Ok::<_, Error>((balances, previous))
    });
    let transfer = async {
        match transfer.await {
            Err(Error::Conflict { .. }) => Ok(None),
            result => result.map(Some),
        }
    };
    let read = actor.record_or_cancel(NAME, (id, 0), transfer, |read| read.map(|(_, previous)| previous)).await?;
    let (balances, _) = read.ok_or_else(|| ScenarioStepError::Aborted("too many conflicts".to_owned()))?;
    ensure!(balances.iter().sum::<i64>() == 0, "the balances {balances:?} do not add up to 0");
    Ok(())
}
