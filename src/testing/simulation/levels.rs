//! The feature level while nodes are upgraded.

use super::World;
use super::members::add;
use crate::storage::journal::NodeId;
use crate::storage::replication::FeatureLevel;

fn assert_held(world: &mut World, leader: NodeId, why: &str) {
    world.pass(600);
    assert_eq!(world.level_of(leader), FeatureLevel::MINIMUM);
    let info = world.ask(leader, "a", "INFO replication").expect("a reply");
    assert!(info.contains(&format!("cluster_feature_level_held:{why}")), "{info}");
}

#[test]
fn the_first_leader_logs_the_minimum_level_although_a_member_is_missing() {
    let mut world = World::new(0);
    world.crash(3, 1.0);
    let leader = world.wait_for_leader(None);
    world.pass(600);
    assert_eq!([1, 2].map(|id| world.level_of(id)), [FeatureLevel::MINIMUM; 2]);
    assert!(world.ask(leader, "a", "LOCK k a PX 1000 SHARED").is_some_and(|reply| reply.starts_with(':')));
}

#[test]
fn the_level_rises_when_the_last_member_is_upgraded() {
    let mut world = World::new(0);
    let leader = world.wait_for_leader(None);
    let last = leader % 3 + 1;
    world.old_until_us.retain(|node, _| *node == last);
    assert_held(&mut world, leader, &format!("node {last} runs an older version"));
    world.crash(last, 1.0);
    world.old_until_us.clear();
    assert_held(&mut world, leader, &format!("node {last} is not connected"));
    world.restart_after(last, 0);
    world.pass(1_000);
    // The next leader keeps the level, although a member is missing.
    world.crash(leader, 0.0);
    let next = world.wait_for_leader(Some(leader));
    assert_eq!(world.level_of(next), FeatureLevel::SUPPORTED);
}

#[test]
fn an_old_learner_holds_the_level_back() {
    let mut world = World::new(0);
    let leader = world.wait_for_leader(None);
    world.add_node(4);
    // Its answers are lost, so it stays a learner.
    world.cut.insert((4, leader));
    world.change_members(add(4, None));
    world.pass(500);
    world.old_until_us = [(4, i64::MAX)].into();
    assert_held(&mut world, leader, "node 4 runs an older version");
    assert!(world.members().is_some_and(|members| members.learners.contains_key(&4)));
}

#[test]
fn a_snapshot_contains_the_level() {
    let mut world = World::new(1);
    let leader = world.wait_for_leader(None);
    world.old_until_us.clear();
    world.pass(600);
    // No leader can raise the level again.
    world.change_members(add(4, None));
    world.pass(500);
    world.send_snapshot();
    assert_eq!(world.level_of(leader % 3 + 1), FeatureLevel::SUPPORTED);
}
