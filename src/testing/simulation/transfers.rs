//! Planned failovers, while clients send requests.

use super::World;
use super::world::CAMPAIGN_NOW;
use crate::base::coverage::RareCase;
use crate::testing::size::seeds;

#[test]
fn each_request_runs_once() {
    for seed in seeds(10) {
        let mut world = World::new(seed);
        let old = world.wait_for_leader(None);
        (0..40).for_each(|n| assert_eq!(world.ask(old, &format!("{n}"), "PING").as_deref(), Some("+PONG")));
        for n in 0..40 {
            if n == 20 {
                world.transfer_leadership(old, old % 3 + 1);
            }
            world.request(old, &format!("{n}"), &format!("INCR key{n}"));
            world.pass(1);
        }
        world.pass(300);
        let replies = std::mem::take(&mut world.replies);
        assert_eq!(replies.len(), 40, "each client gets a reply");
        let new = world.leader().expect("another node leads");
        assert_eq!(new, old % 3 + 1);
        for (n, reply) in replies {
            let found = world.ask(new, "reader", &format!("GET key{n}"));
            assert_eq!((reply.as_deref(), found.as_deref()), (Some(":1"), Some("\"1\"")), "seed {seed}: request {n}");
        }
        // The old leader has kept its State, and follows.
        world.pass(500);
        world.assert_converged();
    }
}

#[test]
fn the_leader_continues_if_no_other_node_is_elected() {
    for seed in seeds(5) {
        let mut world = World::new(seed);
        let leader = world.wait_for_leader(None);
        let other = leader % 3 + 1;
        assert_eq!(world.ask(leader, "a", "SET lock a PX 60000").as_deref(), Some("+OK"));
        // The other node may not have the entry yet.
        world.pass(500);

        world.lost = Some((leader, CAMPAIGN_NOW));
        world.transfer_leadership(leader, other);
        let reply = RareCase::LeaderResumes.assert_reached(|| {
            world.pass(100);
            let reply = world.ask(leader, "b", "SET lock b NX");
            while world.is_changing(leader) {
                world.pass(10);
            }
            reply
        });
        assert_eq!(reply.as_deref(), Some("nil"));
        assert_eq!(world.leader(), Some(leader));
        world.lost = None;
        assert_eq!(world.ask(leader, "b", "DEL lock").as_deref(), Some(":1"));
    }
}

#[test]
fn keys_expire_when_a_node_leads_again_after_an_idle_time() {
    let mut world = World::new(0);
    let first = world.wait_for_leader(None);
    assert_eq!(world.ask(first, "a", "SET other a").as_deref(), Some("+OK"));
    // The timer runs at the end of this wait.
    world.request(first, "a", "BLPOP list 20");
    world.pass(21_000);
    for (from, to) in [(first, first % 3 + 1), (first % 3 + 1, first)] {
        world.transfer_leadership(from, to);
        world.pass(1000);
        assert_eq!(world.leader(), Some(to));
    }
    assert_eq!(world.ask(first, "b", "SET lock b PX 100").as_deref(), Some("+OK"));
    world.pass(200);
    assert_eq!(world.ask(first, "b", "DBSIZE").as_deref(), Some(":1"));
}

#[test]
fn a_pause_ends_with_the_leadership() {
    let mut world = World::new(0);
    let first = world.wait_for_leader(None);
    assert_eq!(world.ask(first, "a", "CLIENT PAUSE 600000 WRITE").as_deref(), Some("+OK"));
    for (from, to) in [(first, first % 3 + 1), (first % 3 + 1, first)] {
        world.transfer_leadership(from, to);
        world.pass(1000);
    }
    assert_eq!(world.ask(first, "b", "SET lock b").as_deref(), Some("+OK"));
}
