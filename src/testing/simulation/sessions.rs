//! Locks that last as long as a connection (LOCK .. SESSION), when another server begins to lead.

use super::World;
use crate::testing::size::seeds;

fn token(reply: Option<String>) -> u64 {
    let reply = reply.expect("a reply");
    reply.strip_prefix(':').and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("{reply} is no token"))
}

#[test]
fn a_new_leader_restarts_the_leases_of_session_locks() {
    for seed in seeds(3) {
        let mut world = World::new(seed);
        let old = world.wait_for_leader(None);
        let kept = token(world.ask(old, "a", "LOCK kept a SESSION"));
        let left = token(world.ask(old, "b", "LOCK left b SESSION"));
        // By now only the old leader knows that the locks are still held: the log has their first deadlines.
        world.pass(15_000);
        world.crash(old, 1.0);
        let new = world.wait_for_leader(Some(old));
        for lock in ["kept", "left"] {
            assert_eq!(world.ask(new, "c", &format!("LOCK {lock} c PX 1000")).as_deref(), Some("nil"), "{lock}");
        }
        assert_eq!(token(world.ask(new, "a2", "LOCK kept a SESSION")), kept);
        world.pass(12_000);
        assert_eq!(world.ask(new, "c", "LOCK kept c PX 1000").as_deref(), Some("nil"));
        assert!(token(world.ask(new, "c", "LOCK left c PX 1000")) > left.max(kept));
    }
}
