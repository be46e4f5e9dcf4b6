//! Scripts that clients run by their SHA-1, when another server begins to lead.

use super::World;
use crate::storage::journal::NodeId;
use crate::testing::size::seeds;

fn eval(world: &mut World, node: NodeId, text: &str) {
    assert_eq!(world.ask(node, "a", &format!("EVAL '{text}' 0")).as_deref(), Some("+OK"), "{text}");
}

fn run(world: &mut World, node: NodeId, text: &str) -> String {
    let sha = sha1_smol::Sha1::from(text).digest();
    world.ask(node, "a", &format!("EVALSHA {sha} 0")).expect("a reply")
}

const MISSING: &str = "-NOSCRIPT No matching script. Please use EVAL.";

#[test]
fn each_new_leader_knows_the_scripts_of_all_clients() {
    for seed in seeds(3) {
        let mut world = World::new(seed);
        let first = world.wait_for_leader(None);
        eval(&mut world, first, "return redis.status_reply(\"OK\")");
        let reply = world.ask(first, "a", "SCRIPT LOAD 'return redis.call(\"SET\", \"lock\", 1)'");
        assert!(reply.is_some_and(|reply| reply.len() == 42));
        world.crash(first, 1.0);
        world.restart_after(first, 1_000);
        let second = world.wait_for_leader(Some(first));
        for _ in 0..2 {
            assert_eq!(run(&mut world, second, "return redis.status_reply(\"OK\")"), "+OK");
            assert_eq!(run(&mut world, second, "return redis.call(\"SET\", \"lock\", 1)"), "+OK");
        }
        assert_eq!(world.ask(second, "a", "SCRIPT FLUSH").as_deref(), Some("+OK"));
        eval(&mut world, second, "return redis.status_reply(\"OK\") --");
        world.pass(1_500);
        world.crash(second, 1.0);
        // It may be the first leader, which has compiled the removed scripts.
        let third = world.wait_for_leader(Some(second));
        assert_eq!(run(&mut world, third, "return redis.status_reply(\"OK\")"), MISSING);
        assert_eq!(run(&mut world, third, "return redis.status_reply(\"OK\") --"), "+OK");
    }
}

#[test]
fn a_follower_gets_scripts_with_a_snapshot() {
    let mut world = World::new(1);
    let leader = world.wait_for_leader(None);
    eval(&mut world, leader, "return redis.status_reply(\"OK\")");
    world.pass(100);
    world.send_snapshot();
    assert_eq!(run(&mut world, leader, "return redis.status_reply(\"OK\")"), "+OK");
}

#[test]
fn only_the_first_eval_of_a_text_writes_an_entry() {
    let mut world = World::new(0);
    let leader = world.wait_for_leader(None);
    eval(&mut world, leader, "return redis.status_reply(\"OK\")");
    world.pass(100);
    let entries = world.entries();
    eval(&mut world, leader, "return redis.status_reply(\"OK\")");
    assert_eq!(run(&mut world, leader, "return redis.status_reply(\"OK\")"), "+OK");
    assert!(world.ask(leader, "a", "EVAL 'no Lua' 0").is_some_and(|reply| reply.starts_with("-ERR")));
    world.pass(100);
    assert_eq!(world.entries(), entries);
}
