//! What a connection keeps in a planned failover.

use super::World;
use super::world::CAMPAIGN_NOW;
use crate::execution::session::SessionFlags;
use crate::storage::journal::NodeId;
use crate::testing::size::seeds;

/// A cluster whose clients are all connected to its first leader.
struct Clients {
    world: World,
    node: NodeId,
}

impl Clients {
    fn new(seed: u64) -> Self {
        let mut world = World::new(seed);
        Self { node: world.wait_for_leader(None), world }
    }

    /// Sends a request, and returns its reply; an empty text if the client is blocked.
    fn ask(&mut self, client: &str, request: &str) -> String {
        self.world.request(self.node, client, request);
        self.next(client)
    }

    /// The reply that a client has waited for.
    fn next(&mut self, client: &str) -> String {
        self.world.pass(150);
        let reply = self.world.replies.extract_if(.., |(name, _)| name == client).next();
        reply.map_or_else(String::new, |(_, text)| text.unwrap_or_else(|| "closed".to_owned()))
    }

    /// New clients connect to the new leader.
    fn fail_over(&mut self) {
        self.world.transfer_leadership(self.node, self.node % 3 + 1);
        self.world.pass(300);
        self.node = self.node % 3 + 1;
        assert_eq!(self.world.leader(), Some(self.node));
    }
}

#[test]
fn waiters_keep_their_order_whenever_their_connections_arrive() {
    for seed in seeds(3) {
        let mut clients = Clients::new(seed);
        clients.world.move_us = 1_000..900_000;
        clients.ask("holder", "LOCK job holder PX 600000");
        for n in 0..4 {
            assert_eq!(clients.ask(&format!("lock{n}"), &format!("LOCK job {n} PX 600000 BLOCK 0")), "");
            assert_eq!(clients.ask(&format!("list{n}"), "BLPOP list 0"), "");
        }
        clients.fail_over();
        assert_eq!(clients.ask("late", "LOCK job late PX 600000 BLOCK 0"), "");
        assert_eq!(clients.ask("new", "RPUSH list 0 1 2 3"), ":4");
        // Some sessions are still detached.
        clients.fail_over();
        clients.world.pass(1000);
        for n in 0..4 {
            assert_eq!(clients.next(&format!("list{n}")), format!("[\"list\", \"{n}\"]"));
            assert_eq!(clients.ask("new", "DEL job"), ":1");
            assert!(clients.next(&format!("lock{n}")).starts_with(':'), "seed {seed}: owner {n} is next");
        }
        assert_eq!(clients.next("late"), "");
    }
}

#[test]
fn blocked_command_keeps_its_deadline() {
    let mut clients = Clients::new(0);
    clients.ask("a", "BLPOP list 5");
    clients.world.pass(3000);
    clients.fail_over();
    assert_eq!(clients.next("a"), "");
    clients.world.pass(2500);
    assert_eq!(clients.next("a"), "*nil");
}

#[test]
fn session_lock_lasts_as_long_as_its_moved_connection() {
    let mut clients = Clients::new(0);
    clients.ask("a", "CONFIG SET lock-session-timeout 1");
    assert!(clients.ask("a", "LOCK job a SESSION").starts_with(':'));
    clients.fail_over();
    clients.world.pass(3000);
    assert_eq!(clients.ask("b", "LOCK job b PX 1000"), "nil");
    assert_eq!(clients.ask("a", "RESET"), "+RESET");
    assert!(clients.ask("b", "LOCK job b PX 1000").starts_with(':'));
}

#[test]
fn sessions_end_if_their_connections_do_not_arrive() {
    let mut clients = Clients::new(0);
    clients.world.move_us = 40_000_000..40_000_001;
    clients.ask("a", "CONFIG SET lock-session-timeout 1");
    clients.ask("a", "LOCK job a SESSION");
    clients.ask("b", "BLPOP list 0");
    clients.fail_over();
    clients.world.pass(3000);
    assert_eq!([clients.ask("c", "RPUSH list x"), clients.ask("c", "EXISTS list job")], [":1", ":2"]);
    clients.world.pass(38_000);
    assert_eq!(
        [clients.ask("c", "EXISTS job"), clients.ask("a", "PING"), clients.next("b")],
        [":0", "closed", "closed"]
    );
}

#[test]
fn deleted_user_loses_a_detached_session() {
    for is_deleted in [false, true] {
        let mut clients = Clients::new(0);
        clients.world.move_us = 2_000_000..2_000_001;
        assert_eq!(clients.ask("a", "ACL SETUSER app on >old ~* +@all"), "+OK");
        assert_eq!(clients.ask("a", "AUTH app old"), "+OK");
        clients.fail_over();
        assert!(clients.ask("b", "CLIENT LIST").contains("user=app"), "the new leader has the session");

        if is_deleted {
            assert_eq!(clients.ask("b", "ACL DELUSER app"), ":1");
            assert_eq!(clients.ask("b", "ACL SETUSER app on >new ~* +@all"), "+OK");
        }
        assert_eq!(clients.ask("a", "SET key value"), "", "the connection is still on its way");

        clients.world.pass(2000);
        let expected = if is_deleted { ["", ":0"] } else { ["+OK", ":1"] };
        assert_eq!([clients.next("a"), clients.ask("b", "EXISTS key")], expected);

        // The simulator does not close the socket, so only the session shows why there is no reply.
        let session = clients.world.on_node(clients.node, |stage| stage.session("a")).expect("the leader runs");
        assert_eq!(session.has(SessionFlags::KILLED), is_deleted);
    }
}

#[test]
fn handover_of_a_failed_change_is_not_used_after_a_crash() {
    let mut clients = Clients::new(0);
    let (old, other) = (clients.node, clients.node % 3 + 1);
    clients.ask("a", "BLPOP list 0");
    clients.world.lost = Some((old, CAMPAIGN_NOW));
    clients.world.transfer_leadership(old, other);
    clients.world.pass(2000);
    clients.world.lost = None;
    assert_eq!(clients.world.dropped_handovers(other), 1);
    // Only `other` has the next entry, so it is elected.
    clients.world.isolate(other % 3 + 1);
    assert_eq!(clients.ask("b", "SET key value"), "+OK");
    clients.world.crash(old, 1.0);
    clients.world.heal();
    clients.node = clients.world.wait_for_leader(Some(old));
    assert_eq!(clients.node, other);
    assert_eq!([clients.ask("c", "RPUSH list x"), clients.ask("c", "LLEN list")], [":1", ":1"]);
}
