//! Checks that no command leaves anything behind that changes the result of the next one.
//!
//! Each random transcript of locks runs twice. The second time, a *bystander* sends unrelated requests before each
//! line. All other clients must receive the same bytes both times, including the reports of LOCKS.

use crate::config::Config;
use crate::storage::journal::Memory;
use crate::testing::size::seeds;
use crate::testing::transcript::{Stage, split};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

const CLIENTS: &[&str] = &["A", "B", "C"];

/// The server learns only from their use that the keys `job:*` are locks.
const KEYS: &[&str] = &["lock:1", "lock:2", "job:1", "job:2", "job:3"];

/// Requests that a client sends in one step.
const STEPS: &[&[&str]] = &[
    &["LOCK {key} {owner} PX 300"],
    &["LOCK {key} {owner} PX 300 BLOCK 200"],
    &["LOCK {key} {owner} PX 300 SHARED"],
    &["LOCK {key} {owner} SESSION"],
    &["UNLOCK {key} {owner}"],
    &["LOCKREVOKE {key} {owner}"],
    &["SET {key} {owner} NX PX 300"],
    &["SET {key} {owner} NX PX 300", "UNLOCK {key} {owner}"],
    &["SET {key} {owner} NX PX 300", "DEL {key}"],
    &["WATCH {key}", "MULTI", "SET {key} {owner} PX 300", "EXEC"],
    &["EVAL \"return redis.call('set', KEYS[1], ARGV[1], 'px', 300)\" 1 {key} {owner}", "UNLOCK {key} {owner}"],
    &["EVAL \"return redis.call('lock', KEYS[1], ARGV[1], 'px', 300)\" 1 {key} {owner}"],
    &["EVAL \"return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1])\" 1 {key} {owner}"],
    &["EVAL \"redis.call('hincrby', KEYS[1], ARGV[1], 1) redis.call('pexpire', KEYS[1], 300)\" 1 {key} {owner}"],
    &["PEXPIRE {key} 400"],
    &["OBJECT IDLETIME {key}"],
];

const REPORTS: &[&str] = &["LOCKS LIST BY AGE", "LOCKS HISTORY COUNT 100", "LOCKS STATS", "LOCKS SLOW"];

/// Each of these gives a command another caller, or other rules.
const UNRELATED: &[&[&str]] = &[
    &["GET other"],
    &["EVAL \"return redis.call('get', 'other')\" 0"],
    &["EVAL \"return redis.call('incr', 'other')\" 0"],
    &["WATCH other", "MULTI", "INCR other", "EXEC"],
    &["WATCH other"],
    &["UNWATCH"],
    &["CLIENT NO-TOUCH ON", "GET other"],
    &["CLIENT NO-TOUCH OFF"],
];

/// A server, and what its clients have received.
struct Run {
    stage: Stage,
    /// Chooses the requests of the bystander; `None` if it is silent.
    bystander: Option<SmallRng>,
    replies: Vec<String>,
}

impl Run {
    fn of(seed: u64, bystander: Option<SmallRng>) -> Vec<String> {
        let mut stage = Stage::with_journal(Config::default(), Box::new(Memory::keeping()));
        // It connects and creates its key in both runs, so that the other clients get the same ids and their keys the
        // same handles. The locks of a session end in the order of their handles.
        stage.play("bystander: SET other 0\nbystander= +OK");
        let mut run = Self { stage, bystander, replies: Vec::new() };

        let mut random = SmallRng::seed_from_u64(seed);
        for _ in 0..10 {
            (0..15).for_each(|_| run.step(&mut random));
            REPORTS.iter().for_each(|request| run.send("operator", request));
        }
        run.stage.assert_replays();
        run.replies
    }

    fn step(&mut self, random: &mut SmallRng) {
        let [client, key] = [CLIENTS, KEYS].map(|all| *all.choose(random).expect("not empty"));
        let owner = format!("5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:{}", client.as_bytes()[0]);
        match random.random_range(0..20) {
            0 => {
                self.interfere();
                self.stage.close(client);
            }
            1..4 => {
                self.interfere();
                self.stage.advance(random.random_range(1..400));
            }
            _ => {
                for request in *STEPS.choose(random).expect("not empty") {
                    self.send(client, &request.replace("{key}", key).replace("{owner}", &owner));
                }
            }
        }
    }

    fn send(&mut self, client: &str, request: &str) {
        self.interfere();
        self.stage.send(client, split(request));
        for receiver in CLIENTS.iter().chain(&["operator"]) {
            while let Some(reply) = self.stage.next_reply(receiver) {
                self.replies.push(format!("{client}: {request}\n{receiver}= {reply}"));
            }
        }
    }

    fn interfere(&mut self) {
        let Some(random) = &mut self.bystander else { return };
        for request in *UNRELATED.choose(random).expect("not empty") {
            self.stage.send("bystander", split(request));
            let reply = self.stage.next_reply("bystander").expect("it never waits");
            assert!(!reply.starts_with('-'), "{request}: {reply}");
        }
    }
}

#[test]
fn unrelated_requests_of_another_client_change_no_reply() {
    let mut all = String::new();
    for seed in seeds(200) {
        let (alone, disturbed) = (Run::of(seed, None), Run::of(seed, Some(SmallRng::seed_from_u64(!seed))));
        for (alone, disturbed) in alone.iter().zip(&disturbed) {
            assert_eq!(alone, disturbed, "with seed {seed}");
        }
        assert_eq!(alone.len(), disturbed.len(), "with seed {seed}");
        all.extend(alone.into_iter().filter(|line| line.starts_with("operator: LOCKS HISTORY")));
    }
    for shown in ["\"released\"", "\"expired\"", "\"revoked\"", "\"job:1\""] {
        assert!(all.contains(shown), "no history shows {shown}");
    }
}
