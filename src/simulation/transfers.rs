//! Planned changes of the leader, while clients send requests.

use super::World;

#[test]
fn a_request_gets_its_reply_or_is_not_executed() {
    let mut refused = 0;
    for seed in 0..10 {
        let mut world = World::new(seed);
        let old = world.wait_for_leader(None);
        assert_eq!(world.ask(old, "first", "SET lock first PX 60000").as_deref(), Some("+OK"));
        for n in 0..40 {
            if n == 20 {
                world.transfer_leadership(old, old % 3 + 1);
            }
            world.request(old, &format!("{n}"), &format!("SET key{n} value"));
            world.pass(1);
        }
        world.pass(100);
        let replies = std::mem::take(&mut world.replies);
        assert_eq!(replies.len(), 40, "each client gets a reply, or its connection closes");
        let new = world.leader().expect("a planned change takes less than an election timeout");
        assert_eq!(new, old % 3 + 1);
        refused += replies.iter().filter(|(_, reply)| reply.is_none()).count();
        for (n, reply) in replies {
            let found = world.ask(new, "reader", &format!("EXISTS key{n}"));
            let expected = if reply.is_some() { ":1" } else { ":0" };
            assert_eq!(found.as_deref(), Some(expected), "seed {seed}: request {n} got {reply:?}");
        }
        // The old leader has kept its State, and follows.
        world.pass(500);
        world.assert_converged();
    }
    assert!(refused > 0, "some requests arrive during the change");
}

#[test]
fn the_leader_continues_if_no_other_node_is_elected() {
    for seed in 0..5 {
        let mut world = World::new(seed);
        let leader = world.wait_for_leader(None);
        let other = leader % 3 + 1;
        assert_eq!(world.ask(leader, "a", "SET lock a PX 60000").as_deref(), Some("+OK"));
        world.isolate(other);
        world.transfer_leadership(leader, other);
        assert_eq!(world.ask(leader, "b", "SET lock b NX").as_deref(), Some("nil"));
        assert_eq!(world.leader(), Some(leader));
        world.cut.clear();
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
