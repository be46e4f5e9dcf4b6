//! The order of grants.

use super::*;
use crate::lock::native::claim::StoredPlaces;
use crate::lock::native::request::{Acquire, Lease, Mode, Occupancy};
use std::collections::BTreeMap;

/// Queues, and the locks that they have granted. Each owner is a letter, and each key is a digit.
#[derive(Default)]
struct Locks {
    queues: Queues,
    world: World,
    owners: BTreeMap<ClientId, (char, Mode, &'static str)>,
}

#[derive(Default)]
struct World {
    holds: BTreeMap<Vec<u8>, Occupancy>,
    closed: Vec<ClientId>,
    is_disk_full: bool,
    outsiders_wait: bool,
    now: i64,
}

impl Surroundings for World {
    fn occupancy(&mut self, _: usize, key: &[u8], _: &[u8]) -> Occupancy {
        self.holds.get(key).copied().unwrap_or(Occupancy::Free)
    }

    fn is_open(&self, client: ClientId) -> bool {
        !self.closed.contains(&client)
    }

    fn may_grant(&self) -> bool {
        !self.is_disk_full
    }

    fn now(&self) -> Millis {
        Millis(self.now)
    }
}

impl Locks {
    /// One exclusive call for the key 1 of each owner; the clients count from 1.
    fn waiting(owners: &str) -> Self {
        let mut locks = Self::default();
        owners.chars().for_each(|owner| locks.wait(owner, Mode::Exclusive, "1"));
        locks
    }

    fn wait(&mut self, owner: char, mode: Mode, names: &'static str) {
        let (client, keys) = (self.owners.len() as ClientId + 1, names.as_bytes().chunks(1).collect::<Vec<_>>());
        self.owners.insert(client, (owner, mode, names));
        let (lease, acquire, owner) = (Lease::Session, Acquire::Block(None), &[owner as u8]);
        let request = LockRequest { db: 0, keys: &keys, owner, mode, lease, acquire, refuses_deadlock: false };
        self.queues.begin_call(client, &request, self.world.now());
    }

    /// Frees these locks. Returns the owner of each call that is granted, and `R` if Redisson's clients are woken.
    fn free(&mut self, names: &str) -> String {
        for key in names.as_bytes().chunks(1) {
            self.world.holds.remove(key);
            self.queues.key_changed(0, key);
        }
        let mut granted = String::new();
        while let Some((db, key)) = self.queues.next_changed() {
            let free = if self.world.outsiders_wait { KeyState::AwaitedByOutsiders } else { KeyState::Free };
            let state = if self.world.holds.contains_key(&*key) { KeyState::Held } else { free };
            match self.queues.serve((db, &key), state, &mut self.world) {
                Some(Next::Owner(calls)) => calls.iter().for_each(|client| granted.push(self.hold(*client))),
                Some(Next::Outsiders) => granted.push('R'),
                None => {}
            }
        }
        granted
    }

    fn hold(&mut self, client: ClientId) -> char {
        let (owner, mode, names) = self.owners[&client];
        for key in names.as_bytes().chunks(1) {
            let others = if let Some(Occupancy::Shared(holds)) = self.world.holds.get(key) { *holds } else { 0 };
            let held = if mode.is_shared() { Occupancy::Shared(others + 1) } else { Occupancy::Exclusive };
            self.world.holds.insert(key.to_vec(), held);
        }
        owner
    }

    fn advance(&mut self, ms: i64) -> String {
        self.world.now += ms;
        self.queues.run_timers(self.world.now());
        self.free("")
    }

    fn order(&self) -> String {
        let places: std::collections::BTreeMap<_, _> = self.queues.places_of(0, b"1").collect();
        places.values().map(|place| char::from(place.claim.owner[0])).collect()
    }
}

#[test]
fn owners_get_the_lock_in_the_order_of_their_first_call() {
    let mut locks = Locks::waiting("abac");
    assert_eq!(["1"; 4].map(|key| locks.free(key)), ["aa", "b", "c", ""]);
    assert!(locks.queues.is_empty() && !locks.queues.has_calls());
}

#[test]
fn consecutive_readers_enter_together_up_to_their_limit() {
    let (mut locks, two) = (Locks::default(), Mode::Shared { limit: 2 });
    let modes = [Mode::SHARED, Mode::SHARED, Mode::Exclusive, two, two, two, Mode::SHARED];
    "abcdefg".chars().zip(modes).for_each(|(owner, mode)| locks.wait(owner, mode, "1"));
    assert_eq!(["1"; 4].map(|key| locks.free(key)), ["ab", "c", "de", "fg"]);
}

#[test]
fn a_request_for_several_keys_keeps_the_free_ones_from_later_requests() {
    let mut locks = Locks::waiting("a");
    locks.wait('b', Mode::Exclusive, "21");
    locks.wait('c', Mode::Exclusive, "23");
    locks.wait('d', Mode::Exclusive, "3");
    assert_eq!(["321", "1", "12", "23"].map(|keys| locks.free(keys)), ["a", "b", "c", "d"]);
}

#[test]
fn an_owner_keeps_its_place_for_a_second_but_blocks_no_plain_request() {
    for (again_ms, first) in [(999, "a"), (1000, "c")] {
        let mut locks = Locks::waiting("abc");
        locks.queues.end_call(1, Millis(0));
        assert_eq!(locks.free("1"), "b");
        locks.advance(again_ms);
        locks.wait('a', Mode::Exclusive, "1");
        locks.advance(5000);
        assert_eq!(locks.free("1"), first);
    }
}

#[test]
fn a_place_between_calls_blocks_others_unless_both_are_plain() {
    let (plain, shared, several) = ((Mode::Exclusive, "1"), (Mode::SHARED, "1"), (Mode::Exclusive, "12"));
    for (first, second) in [(plain, shared), (plain, several), (shared, plain), (several, plain)] {
        let mut locks = Locks::default();
        locks.wait('a', first.0, first.1);
        locks.wait('b', second.0, second.1);
        locks.queues.end_call(1, Millis(0));
        assert_eq!([locks.free("12"), locks.advance(999), locks.advance(1)], ["", "", "b"], "{first:?} {second:?}");
    }
}

#[test]
fn a_closed_connection_gets_no_lock() {
    let mut locks = Locks::waiting("abb");
    locks.world.closed = vec![1, 2];
    assert_eq!([locks.free("1"), locks.free("1"), locks.advance(1000)], ["b", "", ""]);
    assert!(locks.queues.is_empty() && locks.queues.next_timer().is_none());
}

#[test]
fn a_grant_that_cannot_be_written_waits() {
    let mut locks = Locks::waiting("a");
    locks.world.is_disk_full = true;
    assert_eq!(locks.free("1"), "");
    locks.world.is_disk_full = false;
    assert_eq!(locks.free(""), "");
    locks.queues.resume();
    assert_eq!(locks.free(""), "a");
}

#[test]
fn turns_of_redisson_alternate_with_grants_and_become_rare_if_it_misses_them() {
    for (uses_turns, expected) in [(true, "aRbRcRdReRfRgRh"), (false, "aRbcRdefgRh")] {
        let (mut locks, mut order) = (Locks::waiting("abcdefgh"), String::new());
        locks.world.outsiders_wait = true;
        while locks.queues.has_calls() {
            order += &locks.free("1");
            if order.ends_with('R') {
                assert_eq!(locks.free("1"), "", "during the turn");
                if uses_turns {
                    locks.queues.taken_by_other_command(0, b"1");
                }
                order += &locks.advance(20);
            }
        }
        assert_eq!(order, expected);
    }
}

#[test]
fn redisson_is_woken_for_a_free_lock_whose_first_owner_waits_for_another() {
    let mut locks = Locks::default();
    locks.world.holds.insert(b"2".to_vec(), Occupancy::Exclusive);
    locks.world.outsiders_wait = true;
    locks.wait('a', Mode::Exclusive, "12");
    assert_eq!([locks.free("1"), locks.advance(100), locks.free("2")], ["R", "", "a"]);
}

#[test]
fn the_next_leader_keeps_the_order_in_whatever_order_the_calls_arrive() {
    let (old, mut locks) = (Locks::waiting("ab").queues, Locks::default());
    old.export().iter().for_each(|place| locks.queues.import(place, Millis(0)));
    "nba".chars().for_each(|owner| locks.wait(owner, Mode::Exclusive, "1"));
    assert_eq!(locks.order(), "abn");
}

#[test]
fn restored_places_block_all_for_two_seconds_and_then_only_keep_their_position() {
    let (mut old, mut stored, mut effects) = (Locks::waiting("abc"), StoredPlaces::default(), 0);
    old.queues.end_call(3, Millis(500));
    old.queues.run_timers(Millis(1000));
    old.queues.write_places(&mut stored, true, |_, _, _| effects += 1);
    assert_eq!(effects, 2, "c has no call");
    let mut locks = Locks::default();
    locks.queues.restore(&stored, true, Millis(0), 10_000);
    "nm".chars().for_each(|owner| locks.wait(owner, Mode::Exclusive, "1"));
    assert_eq!([locks.free("1"), locks.advance(1999), locks.advance(1)], ["", "", "n"]);
    locks.wait('b', Mode::Exclusive, "1");
    assert_eq!((locks.order(), locks.free("1")), ("abm".to_owned(), "b".to_owned()));
    locks.advance(8000);
    locks.queues.write_places(&mut stored, true, |_, _, _| ());
    assert!(stored.iter().map(|(_, claim)| claim.owner[0]).eq(*b"m"));
}
