//! The order of grants, for one lock.

use super::*;
use crate::lock::request::Acquire;

const KEY: (usize, &[u8]) = (0, b"lock");
const PLAIN: Conditions = Conditions { now: Millis(0), redisson_waits: false, may_grant: true };
const WITH_REDISSON: Conditions = Conditions { redisson_waits: true, ..PLAIN };

fn wait(queues: &mut Queues, client: ClientId, owner: &str) {
    let (lease, acquire) = (Lease::Ms(client as i64), Acquire::Block(None));
    queues.begin_call(client, &LockRequest { db: 0, key: KEY.1, owner: owner.as_bytes(), lease, acquire }, Millis(0));
}

/// One call of each owner; the clients count from 1.
fn waiting(owners: &str) -> Queues {
    let mut queues = Queues::default();
    owners.split(' ').zip(1..).for_each(|(owner, client)| wait(&mut queues, client, owner));
    queues
}

fn grant(owner: &str, clients: &[ClientId]) -> Option<Next> {
    Some(Next::Owner(owner.as_bytes().into(), clients.iter().map(|id| (*id, Lease::Ms(*id as i64))).collect()))
}

#[test]
fn owners_get_the_lock_in_the_order_of_their_first_call() {
    let mut queues = waiting("a b a c");
    assert!(queues.is_reserved(0, KEY.1));
    for expected in [grant("a", &[1, 3]), grant("b", &[2]), grant("c", &[4]), None] {
        assert_eq!(queues.serve(KEY, PLAIN, |_| true), expected);
    }
    assert!(queues.is_empty() && !queues.has_calls());
}

#[test]
fn an_owner_keeps_its_place_for_a_second_but_blocks_no_other() {
    for (again_ms, first) in [(999, grant("a", &[4])), (1000, grant("c", &[3]))] {
        let mut queues = waiting("a b c");
        queues.end_call(1, Millis(0));
        assert_eq!(queues.serve(KEY, PLAIN, |_| true), grant("b", &[2]));
        queues.run_timers(Millis(again_ms), |_, _| false);
        wait(&mut queues, 4, "a");
        queues.run_timers(Millis(5000), |_, _| false);
        assert_eq!(queues.serve(KEY, PLAIN, |_| true), first);
    }
}

#[test]
fn a_closed_connection_gets_no_lock() {
    let mut queues = waiting("a b b");
    assert_eq!(queues.serve(KEY, PLAIN, |client| client == 3), grant("b", &[3]));
    assert_eq!(queues.serve(KEY, PLAIN, |_| false), None);
    [1, 2].into_iter().for_each(|client| queues.end_call(client, Millis(0)));
    queues.run_timers(Millis(1000), |_, _| true);
    assert!(queues.is_empty() && queues.next_timer().is_none());
}

#[test]
fn a_grant_that_cannot_be_written_waits_and_stays_reserved() {
    let mut queues = waiting("a");
    assert_eq!(queues.serve(KEY, Conditions { may_grant: false, ..PLAIN }, |_| true), None);
    assert!(queues.is_reserved(0, KEY.1) && !queues.has_changes());
    queues.resume();
    assert_eq!(queues.next_changed(), Some((0, KEY.1.into())));
    assert_eq!(queues.serve(KEY, PLAIN, |_| true), grant("a", &[1]));
}

#[test]
fn turns_of_redisson_alternate_with_grants_and_become_rare_if_it_misses_them() {
    for (uses_turns, expected) in [(true, "aRbRcRdReRfRgRh"), (false, "aRbcRdefgRh")] {
        let (mut queues, mut order) = (waiting("a b c d e f g h"), String::new());
        while queues.has_calls() {
            match queues.serve(KEY, WITH_REDISSON, |_| true).expect("an owner waits") {
                Next::Owner(owner, _) => order.push(owner[0].into()),
                Next::Redisson => {
                    order.push('R');
                    assert_eq!(queues.serve(KEY, WITH_REDISSON, |_| true), None, "during the turn");
                    if uses_turns {
                        queues.taken_by_other_command(0, KEY.1);
                    }
                    queues.run_timers(Millis(20), |_, _| true);
                }
            }
        }
        assert_eq!(order, expected);
    }
}

#[test]
fn the_next_leader_keeps_the_order_in_whatever_order_the_calls_arrive() {
    let mut queues = Queues::default();
    waiting("a b").export().into_iter().for_each(|place| queues.import(place, Millis(0)));
    [(1, "new"), (2, "b"), (3, "a")].into_iter().for_each(|(client, owner)| wait(&mut queues, client, owner));
    assert!(queues.owners(0, KEY.1).map(|(owner, ..)| owner).eq([&b"a"[..], b"b", b"new"]));
}
