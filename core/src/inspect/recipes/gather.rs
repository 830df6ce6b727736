//! Reads what a recipe has left on a server, as far as the layouts tell where to look. It never knows how it is printed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Child, Framework, Part, Recipe, by_contents, by_names, is_item, is_placeless, turns};
use crate::wire::{Stat, path};

/// A queue in our own layout.
const OURS: Recipe = Recipe::Queue(Framework::Menagerie);

/// Where znodes are read.
pub(crate) trait Znodes {
    type Error;

    /// The names of the children, in any order; none of a znode that has gone.
    async fn children(&self, path: &str) -> Result<Vec<String>, Self::Error>;

    /// Data and Stat of each, in the order asked for; `None` for one that has gone.
    async fn read(&self, paths: &[String]) -> Result<Vec<Option<(Bytes, Stat)>>, Self::Error>;
}

/// Somebody, or something, at a recipe.
pub(crate) struct Entry {
    pub(crate) part: Part,
    pub(crate) path: String,
    pub(crate) data: Bytes,
    pub(crate) stat: Stat,
}

/// What was found.
pub(crate) struct Finding {
    pub(crate) path: String,
    pub(crate) recipe: Recipe,
    pub(crate) entries: Vec<Entry>,
    /// Of those that were looked at, so many more there are.
    pub(crate) more: usize,
}

/// Looks for recipes.
pub(crate) struct Look<'a, Z> {
    pub(crate) znodes: &'a Z,
    /// How many entries of one recipe are read.
    pub(crate) most: usize,
}

impl<Z: Znodes> Look<'_, Z> {
    /// What is at `root`, if it is there and is recognised.
    pub(crate) async fn at(&self, root: &str) -> Result<Option<Finding>, Z::Error> {
        let Some((data, stat)) = self.znodes.read(&[root.to_owned()]).await?.pop().flatten() else { return Ok(None) };
        let names = self.names(root).await?;
        match by_names(names.iter().map(String::as_str)) {
            // It stands below the queue.
            Some(OURS) => return self.by_recipe(path::parent(root), OURS, &names, &data).await.map(Some),
            Some(recipe) => return self.by_recipe(root, recipe, &names, &data).await.map(Some),
            None => {}
        }
        // Queues from which nobody has taken anything yet.
        let kazoos = Recipe::Queue(Framework::Kazoo);
        for (directory, items, recipe) in [("items", OURS, OURS), ("entries", kazoos, Recipe::LockingQueue)] {
            if names.iter().any(|name| name == directory) {
                let found = self.names(&path::join(root, directory)).await?;
                if by_names(found.iter().map(String::as_str)) == Some(items) {
                    return self.by_recipe(root, recipe, &names, &data).await.map(Some);
                }
            }
        }
        let more = names.len().saturating_sub(self.most);
        let members = names.into_iter().map(|name| (Part::Member, path::join(root, &name)));
        let entries = self.entries(members).await?;
        let children: Vec<Child<'_>> = entries.iter().map(Entry::as_child).collect();
        // When all children have gone meanwhile, what is left looks like a counter's znode, and is none.
        let recipe = if stat.num_children == 0 || !children.is_empty() { by_contents(&data, &children) } else { None };
        Ok(recipe.map(|recipe| Finding { path: root.to_owned(), recipe, entries, more }))
    }

    async fn by_recipe(&self, root: &str, recipe: Recipe, names: &[String], data: &[u8]) -> Result<Finding, Z::Error> {
        let below = |name: &str| path::join(root, name);
        let parts: Vec<(Part, String)> = match recipe {
            Recipe::Semaphore => self.semaphore(root).await?,
            Recipe::LockingQueue => self.queue(&below("entries"), &below("taken")).await?,
            OURS => self.queue(&below("items"), &below("locks")).await?,
            // Where our consumers have their locks, unless they were told otherwise.
            Recipe::Queue(_) => self.queue(root, &format!("{root}-locks")).await?,
            Recipe::MasterWorker => self.master_worker(root, names).await?,
            Recipe::DoubleBarrier => {
                names.iter().filter(|name| *name != "ready").map(|name| (Part::Member, below(name))).collect()
            }
            _ => self.in_turn(recipe, root, names).await?,
        };
        let more = parts.len().saturating_sub(self.most);
        let mut entries = self.entries(parts).await?;
        match recipe {
            Recipe::Semaphore => tell_waiting_lease(&mut entries, permits(data)),
            Recipe::MasterWorker => {
                for entry in entries.iter_mut().filter(|entry| entry.part == Part::Waits && entry.stat.num_children > 0)
                {
                    // Its status is there.
                    entry.part = Part::Done;
                }
            }
            _ => {}
        }
        Ok(Finding { path: root.to_owned(), recipe, entries, more })
    }

    /// The leases, as if all were held, and those who ask.
    async fn semaphore(&self, root: &str) -> Result<Vec<(Part, String)>, Z::Error> {
        let (leases, locks) = (path::join(root, "leases"), path::join(root, "locks"));
        let held = self.in_turn(Recipe::Semaphore, &leases, &self.names(&leases).await?).await?;
        let asking = self.in_turn(Recipe::Semaphore, &locks, &self.names(&locks).await?).await?;
        let held = held.into_iter().map(|(_, path)| (Part::Holds, path));
        Ok(held.chain(asking.into_iter().map(|(_, path)| (Part::Waits, path))).collect())
    }

    /// Those of a directory who take turns, with their paths.
    async fn in_turn(
        &self,
        recipe: Recipe,
        directory: &str,
        names: &[String],
    ) -> Result<Vec<(Part, String)>, Z::Error> {
        let placeless = names.iter().filter(|name| is_placeless(name));
        let paths: Vec<String> = placeless.clone().map(|name| path::join(directory, name)).collect();
        let read = placeless.zip(self.znodes.read(&paths).await?);
        let created: BTreeMap<_, _> = read.filter_map(|(name, read)| Some((name.clone(), read?.1.czxid.0))).collect();
        let turns = turns(recipe, names.iter().map(String::as_str), &created).into_iter();
        Ok(turns.map(|(part, name)| (part, path::join(directory, name))).collect())
    }

    /// The items in the directory `items`. Of one that is taken its lock is shown, which tells who has it.
    async fn queue(&self, items: &str, locks: &str) -> Result<Vec<(Part, String)>, Z::Error> {
        let (taken, names) = (self.names(locks).await?, self.names(items).await?);
        let waiting = names.iter().filter(|name| is_item(name) && taken.binary_search(name).is_err());
        let waiting = waiting.map(|name| (Part::Waits, path::join(items, name)));
        let taken = taken.iter().filter(|name| is_item(name)).map(|name| (Part::Taken, path::join(locks, name)));
        Ok(taken.chain(waiting).collect())
    }

    async fn master_worker(&self, root: &str, names: &[String]) -> Result<Vec<(Part, String)>, Z::Error> {
        let mut parts = Vec::new();
        if names.iter().any(|name| name == "master") {
            parts.push((Part::Leads, path::join(root, "master")));
        }
        let [workers, assign, tasks] = ["workers", "assign", "tasks"].map(|name| path::join(root, name));
        parts.extend(self.names(&workers).await?.iter().map(|worker| (Part::Member, path::join(&workers, worker))));
        let mut assigned = BTreeSet::new();
        for worker in self.names(&assign).await? {
            let letter_box = path::join(&assign, &worker);
            for task in self.names(&letter_box).await? {
                parts.push((Part::Taken, path::join(&letter_box, &task)));
                assigned.insert(task);
            }
        }
        let others = self.names(&tasks).await?.into_iter().filter(|task| !assigned.contains(task));
        parts.extend(others.map(|task| (Part::Waits, path::join(&tasks, &task))));
        Ok(parts)
    }

    /// The children's names, sorted; none of a znode that has gone.
    async fn names(&self, directory: &str) -> Result<Vec<String>, Z::Error> {
        let mut names = self.znodes.children(directory).await?;
        names.sort_unstable();
        Ok(names)
    }

    /// Reads them all at once; those that have gone are left out.
    async fn entries(&self, parts: impl IntoIterator<Item = (Part, String)>) -> Result<Vec<Entry>, Z::Error> {
        let (parts, paths): (Vec<Part>, Vec<String>) = parts.into_iter().take(self.most).unzip();
        let read = self.znodes.read(&paths).await?;
        let all = parts.into_iter().zip(paths).zip(read);
        Ok(all.filter_map(|((part, path), read)| read.map(|(data, stat)| Entry { part, path, data, stat })).collect())
    }
}

impl Entry {
    fn as_child(&self) -> Child<'_> {
        Child { name: path::name(&self.path), is_ephemeral: self.stat.ephemeral_owner != 0, data: &self.data }
    }
}

/// The fixed number of permits that our semaphores write down.
fn permits(data: &[u8]) -> Option<usize> {
    std::str::from_utf8(data).ok()?.parse().ok()
}

/// Curator's contender makes its lease first, when it is at the head of the queue, and then waits until there are few enough; ours makes it
/// when it holds. So leases beyond the number of permits wait. Where that is not known, the newest does if whoever is at the head made it since
/// it asked.
fn tell_waiting_lease(entries: &mut [Entry], permits: Option<usize>) {
    let leases = entries.iter().take_while(|entry| entry.part == Part::Holds).count();
    let (leases, asking) = entries.split_at_mut(leases);
    if let Some(permits) = permits {
        leases.iter_mut().skip(permits).for_each(|lease| lease.part = Part::Waits);
    } else if let (Some(newest), Some(head)) = (leases.last_mut(), asking.first())
        && newest.stat.ephemeral_owner == head.stat.ephemeral_owner
        && newest.stat.czxid > head.stat.czxid
    {
        newest.part = Part::Waits;
    }
}
