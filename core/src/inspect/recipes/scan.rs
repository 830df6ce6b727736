//! Reads the znodes of a recipe, following its known layout, and assigns a role to each.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::names::{is_menagerie_lease, is_receipt, item_due_ms, item_sort_key};
use super::queue::{is_dead_letter, owning_queue, parse_dead_letter};
use super::schedule::StoredScheduleStatus;
use super::tasks::{self, MasterWorkerZnodeFields};
use super::{
    DetectedRecipeLibrary, KAZOO_SEMAPHORE_SUFFIX, RecipeDetectionChildZnode, RecipeKind, RecipeZnodeRole,
    assign_roles, detect_by_contents, detect_by_names, is_curator_lease, is_item, is_kazoo_lease, kazoo_semaphore_path,
    lacks_position,
};
use crate::inspect::text::duration;
use crate::wire::{Stat, path};

/// A queue in Menagerie's own layout.
const MENAGERIE_QUEUE: RecipeKind = RecipeKind::Queue(DetectedRecipeLibrary::Menagerie);
/// Number of children that are read to decide whether a directory contains dead letters.
const DEAD_LETTER_SAMPLE_SIZE: usize = 8;

/// A source of znodes for recipe detection.
#[expect(async_fn_in_trait, reason = "the trait is internal, and no caller needs a `Send` bound")]
pub trait RecipeScanZnodeSource {
    type Error;

    /// Returns the names of the children in any order, or an empty list if the znode does not exist.
    async fn children(&self, path: &str) -> Result<Vec<String>, Self::Error>;

    /// Returns the data and Stat of each path in the given order, with `None` for a znode that does not exist.
    async fn read(&self, paths: &[String]) -> Result<Vec<Option<(Bytes, Stat)>>, Self::Error>;
}

/// One znode of a recipe, such as a contender, a group member or a queue item, with its role.
pub struct DetectedRecipeZnode {
    pub role: RecipeZnodeRole,
    pub path: String,
    pub data: Bytes,
    pub stat: Stat,
    /// Text such as a task's progress, an item's delay, a dead letter's reason or the state of a tick. May be empty.
    pub details: String,
    /// The amount that the entry adds to the total for its role. It is 1, except that a schedule's record of missed
    /// ticks counts each tick, and the lease of a contender that is still in a semaphore's queue counts 0.
    pub count: usize,
}

/// A recipe that was detected at a path, with its entries.
pub struct DetectedRecipe {
    pub path: String,
    pub recipe: RecipeKind,
    pub entries: Vec<DetectedRecipeZnode>,
    /// Number of entries omitted because of `max_entries`.
    pub more: usize,
    /// The roles of the omitted entries, except for roles that are known only once the entry is read.
    pub more_roles: Vec<RecipeZnodeRole>,
}

/// Detects recipes in a `RecipeScanZnodeSource`.
pub struct RecipeScanner<'a, Z> {
    pub znodes: &'a Z,
    /// Maximum number of entries returned per recipe.
    pub max_entries: usize,
    /// The current time in milliseconds since the Unix epoch. Determines which tasks, items and ticks are due.
    pub now_ms: i64,
}

impl<Z: RecipeScanZnodeSource> RecipeScanner<'_, Z> {
    /// Returns the recipe at `root`, or `None` if no recipe is recognised.
    pub async fn scan(&self, root: &str) -> Result<Option<DetectedRecipe>, Z::Error> {
        let Some((data, stat)) = self.znodes.read(&[root.to_owned()]).await?.pop().flatten() else {
            return self.drained_queue(root).await;
        };
        let mut names = self.names(root).await?;
        names.retain(|name| !is_receipt(name));
        if let Some(status) = StoredScheduleStatus::parse(&data) {
            return self.schedule(root, status, &stat).await.map(Some);
        }
        if let Some(semaphore) = self.kazoo_semaphore(root, &names).await? {
            return Ok(Some(semaphore));
        }
        match detect_by_names(names.iter().map(String::as_str)) {
            Some(RecipeKind::Queue(library)) => {
                let has_dead_letters = root.ends_with("dead") && self.has_dead_letters(root, &names).await?;
                let Some((queue, recipe)) = owning_queue(root, library, has_dead_letters) else { return Ok(None) };
                return self.queue(queue, recipe).await.map(Some);
            }
            Some(recipe) => return self.read_recipe(root, recipe, &names, &data).await.map(Some),
            None => {}
        }
        // The server deletes a semaphore's `locks` container while no contender waits.
        if names.iter().any(|name| name == "leases")
            && self.names(&path::join(root, "leases")).await?.iter().any(|name| is_curator_lease(name))
        {
            return self.read_recipe(root, RecipeKind::Semaphore, &names, &data).await.map(Some);
        }
        // The children's names do not identify a Menagerie queue, or a Kazoo locking queue that has no `taken` child
        // yet. Detect these queues by the item names one level down.
        let kazoo_queue = RecipeKind::Queue(DetectedRecipeLibrary::Kazoo);
        for (directory, items, recipe) in
            [("items", MENAGERIE_QUEUE, MENAGERIE_QUEUE), ("entries", kazoo_queue, RecipeKind::LockingQueue)]
        {
            if names.iter().any(|name| name == directory) {
                let found = self.names(&path::join(root, directory)).await?;
                if detect_by_names(found.iter().map(String::as_str)) == Some(items) {
                    return self.queue(root, recipe).await.map(Some);
                }
            }
        }
        let is_childless = names.is_empty();
        let more = names.len().saturating_sub(self.max_entries);
        let members = names.into_iter().map(|name| (RecipeZnodeRole::Member, path::join(root, &name)));
        let entries = self.entries(members).await?;
        let children: Vec<RecipeDetectionChildZnode<'_>> = entries.iter().map(DetectedRecipeZnode::as_child).collect();
        // If all children were deleted during the scan, the childless znode could be mistaken for a counter.
        let recipe = if is_childless || !children.is_empty() { detect_by_contents(&data, &children) } else { None };
        let Some(recipe) = recipe else { return self.drained_queue(root).await };
        let more_roles = vec![RecipeZnodeRole::Member; more];
        Ok(Some(DetectedRecipe { path: root.to_owned(), recipe, entries, more, more_roles }))
    }

    async fn read_recipe(
        &self,
        root: &str,
        recipe: RecipeKind,
        names: &[String],
        data: &[u8],
    ) -> Result<DetectedRecipe, Z::Error> {
        let below = |name: &str| path::join(root, name);
        let roles: Vec<(RecipeZnodeRole, String)> = match recipe {
            RecipeKind::Semaphore => self.semaphore(root).await?,
            RecipeKind::LockingQueue | RecipeKind::Queue(_) => return self.queue(root, recipe).await,
            RecipeKind::MasterWorker => return self.master_worker(root, names).await,
            RecipeKind::DoubleBarrier => names
                .iter()
                .filter(|name| *name != "ready")
                .map(|name| (RecipeZnodeRole::Member, below(name)))
                .collect(),
            _ => self.contenders(recipe, root, names).await?,
        };
        let mut found = self.read_entries(root, recipe, roles).await?;
        if recipe == RecipeKind::Semaphore {
            mark_waiting_leases(&mut found.entries, permits(data));
            // Leases beyond `max_entries` were not read, so it is unknown whether they hold a permit or wait for one.
            found.more_roles.retain(|role| *role != RecipeZnodeRole::Holds);
        }
        Ok(found)
    }

    /// Reads a Kazoo semaphore, or returns `None` if there is none. `root` may be the semaphore itself or the lock in
    /// which its waiters queue, and `names` are the children of `root`.
    async fn kazoo_semaphore(&self, root: &str, names: &[String]) -> Result<Option<DetectedRecipe>, Z::Error> {
        let semaphore = match kazoo_semaphore_path(root) {
            Some(semaphore) => semaphore,
            None if names.iter().all(|name| is_kazoo_lease(name)) => root,
            None => return Ok(None),
        };
        let lock = format!("{semaphore}{KAZOO_SEMAPHORE_SUFFIX}");
        if self.znodes.read(&[semaphore.to_owned(), lock.clone()]).await?.iter().any(Option::is_none) {
            return Ok(None);
        }
        let leases = self.names(semaphore).await?;
        if !leases.iter().all(|name| is_kazoo_lease(name)) {
            return Ok(None);
        }
        let recipe = RecipeKind::KazooSemaphore;
        // Kazoo's clients queue in `lock` to get a lease, so every contender counts as waiting, even the lock's holder.
        let waiting = self.contenders(recipe, &lock, &self.names(&lock).await?).await?;
        let held = leases.iter().map(|name| (RecipeZnodeRole::Holds, path::join(semaphore, name)));
        let roles = held.chain(waiting.into_iter().map(|(_, path)| (RecipeZnodeRole::Waits, path)));
        self.read_entries(semaphore, recipe, roles.collect()).await.map(Some)
    }

    /// Reads a schedule: its runners, its next tick and its history. Ticks have no znodes, so they refer to `root`.
    async fn schedule(
        &self,
        root: &str,
        status: StoredScheduleStatus,
        stat: &Stat,
    ) -> Result<DetectedRecipe, Z::Error> {
        let (directory, election) = (path::join(root, "runners"), RecipeKind::Latch(DetectedRecipeLibrary::Curator));
        let mut runners = self.contenders(election, &directory, &self.names(&directory).await?).await?;
        let ticks = status.into_ticks(self.now_ms);
        // Leave room for the ticks, however many runners there are.
        let omitted = runners.split_off(runners.len().min(self.max_entries / 2)).len();
        let mut entries = self.entries(runners).await?;
        let room = self.max_entries.saturating_sub(entries.len());
        let more = omitted + ticks.len().saturating_sub(room);
        entries.extend(ticks.into_iter().take(room).map(|tick| DetectedRecipeZnode {
            role: tick.role,
            path: root.to_owned(),
            data: tick.scheduled,
            stat: Stat { ctime: tick.recorded_ms.unwrap_or(stat.mtime), ..*stat },
            details: tick.details,
            count: tick.count,
        }));
        Ok(DetectedRecipe {
            path: root.to_owned(),
            recipe: RecipeKind::Schedule,
            entries,
            more,
            more_roles: Vec::new(),
        })
    }

    /// Lists a semaphore's leases, all provisionally marked as held, followed by its waiting contenders.
    async fn semaphore(&self, root: &str) -> Result<Vec<(RecipeZnodeRole, String)>, Z::Error> {
        let (leases, locks) = (path::join(root, "leases"), path::join(root, "locks"));
        let held = self.contenders(RecipeKind::Semaphore, &leases, &self.names(&leases).await?).await?;
        let waiting = self.contenders(RecipeKind::Semaphore, &locks, &self.names(&locks).await?).await?;
        let held = held.into_iter().map(|(_, path)| (RecipeZnodeRole::Holds, path));
        Ok(held.chain(waiting.into_iter().map(|(_, path)| (RecipeZnodeRole::Waits, path))).collect())
    }

    /// Returns the role and path of each contender under `directory`, in queue order.
    async fn contenders(
        &self,
        recipe: RecipeKind,
        directory: &str,
        names: &[String],
    ) -> Result<Vec<(RecipeZnodeRole, String)>, Z::Error> {
        let unordered = names.iter().filter(|name| lacks_position(name));
        let paths: Vec<String> = unordered.clone().map(|name| path::join(directory, name)).collect();
        let read = unordered.zip(self.znodes.read(&paths).await?);
        let created: BTreeMap<_, _> = read.filter_map(|(name, read)| Some((name.clone(), read?.1.czxid.0))).collect();
        let ranked = assign_roles(recipe, names.iter().map(String::as_str), &created).into_iter();
        Ok(ranked.map(|(role, name)| (role, path::join(directory, name))).collect())
    }

    /// Reads a queue: its items, followed by its dead letters.
    async fn queue(&self, root: &str, recipe: RecipeKind) -> Result<DetectedRecipe, Z::Error> {
        let [items, locks, dead] = match recipe {
            RecipeKind::LockingQueue => ["entries", "taken", "dead"].map(|name| path::join(root, name)),
            MENAGERIE_QUEUE => ["items", "locks", "dead"].map(|name| path::join(root, name)),
            // `<queue>-locks` is the default lock path of Menagerie's consumers.
            _ => ["", "-locks", "-dead"].map(|suffix| format!("{root}{suffix}")),
        };
        let (mut roles, letters) = (self.items(&items, &locks).await?, self.dead_letters(&dead).await?);
        // Leave room for some dead letters, however many items there are.
        let room = self.max_entries - letters.len().min(self.max_entries / 4);
        let omitted = roles.split_off(roles.len().min(room));
        roles.extend(letters.iter().map(|name| (RecipeZnodeRole::DeadLetter, path::join(&dead, name))).chain(omitted));
        let mut found = self.read_entries(root, recipe, roles).await?;
        for entry in &mut found.entries {
            if entry.role == RecipeZnodeRole::DeadLetter
                && let Some(letter) = parse_dead_letter(&entry.data)
            {
                (entry.details, entry.data) = letter;
            } else if entry.role == RecipeZnodeRole::Delayed
                && let Some(delay_ms) = self.remaining_delay_ms(path::name(&entry.path))
            {
                entry.details = format!("due in {}", duration(delay_ms.saturating_add(999)));
            }
        }
        Ok(found)
    }

    /// Reads a queue that has no items, or returns `None` if it has no dead letters either. `root` may be missing.
    async fn drained_queue(&self, root: &str) -> Result<Option<DetectedRecipe>, Z::Error> {
        for directory in [path::join(root, "dead"), format!("{root}-dead")] {
            let letters = self.dead_letters(&directory).await?;
            if let Some(RecipeKind::Queue(library)) = detect_by_names(letters.iter().map(String::as_str))
                && let Some((_, recipe)) = owning_queue(&directory, library, true).filter(|(queue, _)| *queue == root)
            {
                return self.queue(root, recipe).await.map(Some);
            }
        }
        Ok(None)
    }

    /// Returns the sorted names of the children of `directory` if they are dead letters, or else an empty list.
    async fn dead_letters(&self, directory: &str) -> Result<Vec<String>, Z::Error> {
        // Read first: in the console, listing an unreadable directory is an error, which would hide the items too.
        if self.znodes.read(&[directory.to_owned()]).await?.pop().flatten().is_none() {
            return Ok(Vec::new());
        }
        let names = self.names(directory).await?;
        Ok(if self.has_dead_letters(directory, &names).await? { names } else { Vec::new() })
    }

    /// Returns whether the children `names` of `directory` are dead letters. A live queue can have the same path.
    async fn has_dead_letters(&self, directory: &str, names: &[String]) -> Result<bool, Z::Error> {
        let sample: Vec<_> =
            names.iter().take(DEAD_LETTER_SAMPLE_SIZE).map(|name| path::join(directory, name)).collect();
        Ok(self.znodes.read(&sample).await?.iter().flatten().any(|(data, _)| is_dead_letter(data)))
    }

    /// Lists the items of a queue: taken items, waiting items in delivery order, and delayed items by due time.
    /// A taken item is represented by its lock znode, whose owner identifies the consumer.
    async fn items(&self, items: &str, locks: &str) -> Result<Vec<(RecipeZnodeRole, String)>, Z::Error> {
        let (taken, mut names) = (self.names(locks).await?, self.names(items).await?);
        names.retain(|name| is_item(name) && taken.binary_search(name).is_err());
        let mut free: Vec<_> =
            names.iter().map(|name| (self.remaining_delay_ms(name), item_sort_key(name), name)).collect();
        free.sort_unstable();
        let free = free.into_iter().map(|(delay_ms, _, name)| {
            (
                if delay_ms.is_some() { RecipeZnodeRole::Delayed } else { RecipeZnodeRole::Waits },
                path::join(items, name),
            )
        });
        let taken =
            taken.iter().filter(|name| is_item(name)).map(|name| (RecipeZnodeRole::Taken, path::join(locks, name)));
        Ok(taken.chain(free).collect())
    }

    /// Returns the time until the queue item `name` is due, or `None` if it is due already.
    fn remaining_delay_ms(&self, name: &str) -> Option<i64> {
        let due_ms = i64::try_from(item_due_ms(name)?).unwrap_or(i64::MAX);
        Some(due_ms.saturating_sub(self.now_ms)).filter(|delay_ms| *delay_ms > 0)
    }

    /// Reads a master-worker cluster: the master, the workers, the assignments, the dead letters and the other tasks.
    async fn master_worker(&self, root: &str, names: &[String]) -> Result<DetectedRecipe, Z::Error> {
        let mut roles = Vec::new();
        if names.iter().any(|name| name == "master") {
            roles.push((RecipeZnodeRole::Leads, path::join(root, "master")));
        }
        let [workers, assign, tasks, dead] = ["workers", "assign", "tasks", "dead"].map(|name| path::join(root, name));
        roles.extend(
            self.names(&workers).await?.iter().map(|worker| (RecipeZnodeRole::Member, path::join(&workers, worker))),
        );
        let mut assigned = BTreeSet::new();
        for worker in self.names(&assign).await? {
            let assignment_path = path::join(&assign, &worker);
            for task in self.names(&assignment_path).await? {
                roles.push((RecipeZnodeRole::Taken, path::join(&assignment_path, &task)));
                assigned.insert(task);
            }
        }
        // Leave room for the tasks, however many dead letters there are.
        let mut letters = self.names(&dead).await?;
        let omitted = letters.split_off(letters.len().min(self.max_entries / 4)).len();
        roles.extend(letters.iter().map(|task| (RecipeZnodeRole::DeadLetter, path::join(&dead, task))));
        let others = self.names(&tasks).await?.into_iter().filter(|task| !assigned.contains(task));
        roles.extend(others.map(|task| (RecipeZnodeRole::Waits, path::join(&tasks, &task))));
        let more = roles.len().saturating_sub(self.max_entries) + omitted;
        let mut entries = self.entries(roles).await?;
        self.describe_tasks(&tasks, &mut entries).await?;
        Ok(DetectedRecipe {
            path: root.to_owned(),
            recipe: RecipeKind::MasterWorker,
            entries,
            more,
            more_roles: Vec::new(),
        })
    }

    /// Sets the role and the details of each worker and task from its znode data, and strips the leading `name=value`
    /// fields from a task's data. `directory` is the parent of the task znodes. Removes a finished task whose `status`
    /// could not be read, because its outcome is unknown.
    async fn describe_tasks(&self, directory: &str, entries: &mut Vec<DetectedRecipeZnode>) -> Result<(), Z::Error> {
        // Some entries need a second znode: an assignment needs its task, and a finished task needs its `status` child.
        let related_path = |entry: &DetectedRecipeZnode| match entry.role {
            RecipeZnodeRole::Taken => Some(path::join(directory, path::name(&entry.path))),
            RecipeZnodeRole::Waits if tasks::has_status(&entry.data, entry.stat.num_children) => {
                Some(path::join(&entry.path, "status"))
            }
            _ => None,
        };
        let paths: Vec<String> = entries.iter().filter_map(related_path).collect();
        let mut read = self.znodes.read(&paths).await?.into_iter();
        entries.retain_mut(|entry| {
            let related = match related_path(entry).map(|_| read.next().flatten()) {
                Some(None) if entry.role == RecipeZnodeRole::Waits => return false,
                related => related.map(|found| found.unwrap_or_default().0),
            };
            let (record, related) =
                (MasterWorkerZnodeFields::parse(&entry.data), related.as_ref().map(MasterWorkerZnodeFields::parse));
            let age_ms = self.now_ms.saturating_sub(entry.stat.mtime);
            ((entry.role, entry.details), entry.data) = match (entry.role, related) {
                (RecipeZnodeRole::Taken, Some(task)) => ((entry.role, tasks::assigned(&task, &record)), task.rest),
                (RecipeZnodeRole::Waits, Some(status)) => (tasks::finished(&status), record.rest),
                (RecipeZnodeRole::Waits, None) => (tasks::waiting(&record, age_ms), record.rest),
                (RecipeZnodeRole::DeadLetter, _) => ((entry.role, tasks::dead_letter(&record)), record.rest),
                (RecipeZnodeRole::Member, _) => ((tasks::worker(&record), String::new()), entry.data.clone()),
                _ => return true,
            };
            true
        });
        Ok(())
    }

    /// Returns the sorted names of the children, or an empty list if the znode does not exist.
    async fn names(&self, directory: &str) -> Result<Vec<String>, Z::Error> {
        let mut names = self.znodes.children(directory).await?;
        names.sort_unstable();
        Ok(names)
    }

    /// Returns the recipe whose entries are the first `max_entries` of `roles`.
    async fn read_entries(
        &self,
        root: &str,
        recipe: RecipeKind,
        roles: Vec<(RecipeZnodeRole, String)>,
    ) -> Result<DetectedRecipe, Z::Error> {
        let more_roles: Vec<_> = roles.iter().skip(self.max_entries).map(|(role, _)| *role).collect();
        let entries = self.entries(roles).await?;
        Ok(DetectedRecipe { path: root.to_owned(), recipe, entries, more: more_roles.len(), more_roles })
    }

    /// Reads up to `max_entries` znodes in one batch, and skips any that were deleted meanwhile.
    async fn entries(
        &self,
        roles: impl IntoIterator<Item = (RecipeZnodeRole, String)>,
    ) -> Result<Vec<DetectedRecipeZnode>, Z::Error> {
        let (roles, paths): (Vec<RecipeZnodeRole>, Vec<String>) = roles.into_iter().take(self.max_entries).unzip();
        let read = self.znodes.read(&paths).await?;
        let all = roles.into_iter().zip(paths).zip(read);
        Ok(all
            .filter_map(|((role, path), read)| {
                read.map(|(data, stat)| DetectedRecipeZnode {
                    role,
                    path,
                    data,
                    stat,
                    details: String::new(),
                    count: 1,
                })
            })
            .collect())
    }
}

impl DetectedRecipeZnode {
    fn as_child(&self) -> RecipeDetectionChildZnode<'_> {
        RecipeDetectionChildZnode {
            name: path::name(&self.path),
            is_ephemeral: self.stat.ephemeral_owner != 0,
            data: &self.data,
        }
    }
}

/// Parses the fixed number of permits that a Menagerie semaphore stores in its znode. Returns `None` for other data.
fn permits(data: &[u8]) -> Option<usize> {
    std::str::from_utf8(data).ok()?.parse().ok()
}

/// Marks the semaphore leases whose owners are still waiting.
///
/// A Menagerie contender creates its lease only once it has the permit, so that lease is always held. A Curator
/// contender creates its lease on reaching the head of the queue, and then waits until few enough leases exist. So
/// Curator's leases beyond `permits` are waiting. If `permits` is unknown, the newest lease is waiting if the contender
/// at the head of the queue created it after joining the queue.
fn mark_waiting_leases(entries: &mut [DetectedRecipeZnode], permits: Option<usize>) {
    let leases = entries.iter().take_while(|entry| entry.role == RecipeZnodeRole::Holds).count();
    let (leases, waiting) = entries.split_at_mut(leases);
    let may_wait = |lease: &&mut DetectedRecipeZnode| !is_menagerie_lease(path::name(&lease.path));
    if let Some(permits) = permits {
        leases.iter_mut().skip(permits).filter(may_wait).for_each(|lease| lease.role = RecipeZnodeRole::Waits);
    }
    if let (Some(newest), Some(head)) = (leases.last_mut().filter(may_wait), waiting.first())
        && (permits.is_none() || newest.role == RecipeZnodeRole::Waits)
        && newest.stat.ephemeral_owner == head.stat.ephemeral_owner
        && newest.stat.czxid > head.stat.czxid
    {
        // The contender is already counted as `head`.
        (newest.role, newest.count) = (RecipeZnodeRole::Waits, 0);
    }
}
