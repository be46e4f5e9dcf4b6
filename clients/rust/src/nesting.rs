//! Names an owner after the lock that encloses it, so that the server can report a deadlock. A wrong guess cannot make
//! two holders.

use crate::claim::{Claim, Target, new_owner, unique_name};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::thread::{self, ThreadId};
use tokio::task;

/// The server does not read a longer owner as nested.
const OWNER_BYTES_MAX: usize = 1024;
/// One task can hold thousands of locks. A request is compared only with the newest ones.
const COMPARED_MAX: usize = 32;

pub(crate) fn owner_inside(enclosing: Option<&Claim>, name: &str) -> String {
    let nested = enclosing.map(|claim| unique_name(&format!("{}~~", claim.owner), name));
    nested.filter(|owner| owner.len() <= OWNER_BYTES_MAX).unwrap_or_else(|| new_owner(name))
}

/// A held lock, and the one that the user has named as enclosing it. It ends with its guard.
pub(crate) struct Scope {
    pub(crate) claim: Arc<Claim>,
    pub(crate) enclosing: Weak<Self>,
}

impl Scope {
    /// Whether a wait inside this scope would wait for the scope itself.
    pub(crate) fn excludes(scope: &Weak<Self>, target: &Target) -> bool {
        let mut scopes = std::iter::successors(scope.upgrade(), |scope| scope.enclosing.upgrade());
        scopes.any(|scope| scope.claim.target.excludes(target))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Task {
    Spawned(task::Id),
    BlockingOn(ThreadId),
}

impl Task {
    fn current() -> Self {
        task::try_id().map_or_else(|| Self::BlockingOn(thread::current().id()), Self::Spawned)
    }
}

/// The held locks of a client, by the task that took them, oldest first.
#[derive(Default)]
pub(crate) struct TaskHolds {
    by_task: HashMap<Task, BTreeMap<u64, Arc<Claim>>>,
    last_number: u64,
}

#[derive(Clone, Copy)]
pub(crate) struct Entry(Task, u64);

impl TaskHolds {
    /// Names an owner inside the newest lock of the current task. If `target` must wait for a lock of the task, it
    /// returns that lock, and an owner for which the server reports no deadlock.
    pub(crate) fn nest(&self, target: &Target, name: &str) -> (String, Option<Entry>) {
        let task = Task::current();
        let newest = || self.by_task.get(&task).into_iter().flatten().rev();
        match newest().take(COMPARED_MAX).find(|(_, claim)| claim.target.excludes(target)) {
            Some((number, _)) => (new_owner(name), Some(Entry(task, *number))),
            None => (owner_inside(newest().next().map(|(_, claim)| &**claim), name), None),
        }
    }

    pub(crate) fn has_current_task(&self) -> bool {
        self.by_task.contains_key(&Task::current())
    }

    pub(crate) fn contains(&self, Entry(task, number): Entry) -> bool {
        self.by_task.get(&task).is_some_and(|holds| holds.contains_key(&number))
    }

    pub(crate) fn add(&mut self, claim: Arc<Claim>) -> Entry {
        let task = Task::current();
        self.last_number += 1;
        self.by_task.entry(task).or_default().insert(self.last_number, claim);
        Entry(task, self.last_number)
    }

    pub(crate) fn remove(&mut self, Entry(task, number): Entry) {
        if let Some(holds) = self.by_task.get_mut(&task) {
            holds.remove(&number);
            if holds.is_empty() {
                self.by_task.remove(&task);
            }
        }
    }
}
