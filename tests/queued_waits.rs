//! `LOCK .. QUEUE` through followers, while the leader changes as planned.

use crate::cluster::{Cluster, ask};
use crate::harness::{Connection, wait_for};

#[test]
fn queued_owners_get_their_turns_through_followers_and_planned_failovers() {
    let cluster = Cluster::start("queued-waits", Vec::new());
    let lock = |owner: usize| format!("LOCK k owner{owner} PX 600000 QUEUE 0 holdfast_queue:{owner}");
    for (port, _) in &cluster.ports {
        wait_for("the level", || ask(&mut Connection::to(*port), &lock(0)).is_some_and(|it| it.starts_with(':')));
    }
    for owner in 1..=3 {
        let connect = |node: usize| Connection::to(cluster.ports[node % 3].0);
        let (mut client, mut messages) = (connect(0), connect(cluster.leader() + owner));
        messages.ask(&format!("SUBSCRIBE holdfast_queue:{owner}"));
        assert!(!client.ask(&lock(owner)).starts_with([':', '-']));
        cluster.make_leader((cluster.leader() + 1) % 3);
        assert_eq!(client.ask(&format!("UNLOCK k owner{}", owner - 1)), ":1");
        assert!(messages.reply().contains(&format!("owner{owner}")));
        assert!(client.ask(&lock(owner)).starts_with(':'));
    }
}
