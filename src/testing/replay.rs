//! Runs random commands and checks that the journal entries rebuild the same State, and that the costs of the commands
//! are true.
//!
//! Random requests of all groups run on two connections in several databases, inside and outside of transactions, while
//! the clock advances and keys expire. `testing/replay/requests.txt` lists them.

use crate::base::limits::NUMBER_BYTES_MAX;
use crate::config::Config;
use crate::database::command::{Flags, Packer, command_bytes};
use crate::database::keyspace::State;
use crate::database::quota::{Added, Purpose};
use crate::execution::engine::{Commands, Family};
use crate::execution::server_commands::FAMILIES;
use crate::storage::journal::Memory;
use crate::testing::size::{cases, seeds};
use crate::testing::transcript::{BEGINNING, Stage, split, state_of};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// The requests, in groups.
const REQUESTS: &str = include_str!("replay/requests.txt");

/// The prefix of the keys of a group, and its requests.
type Group = (&'static str, Vec<&'static str>);

fn groups() -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::new();
    for line in REQUESTS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.strip_prefix('[').and_then(|line| line.split_once(']')) {
            Some((prefix, _)) => groups.push((prefix, Vec::new())),
            None => groups.last_mut().expect("the first line begins a group").1.push(line),
        }
    }
    groups
}

const PREFIXES: &[&str] = &["s", "l", "h", "u", "z", "x"];
const VALUES: &[&str] = &["", "1", "-7", "3.5", "token", "WALL", "a value of more than fourteen bytes"];

struct Generator {
    groups: Vec<Group>,
    random: SmallRng,
    stage: Stage,
}

impl Generator {
    fn new(seed: u64) -> Self {
        let stage = Stage::with_journal(Config::default(), Box::new(Memory::keeping()));
        Self { groups: groups(), random: SmallRng::seed_from_u64(seed), stage }
    }

    fn choose<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.random.random_range(0..all.len())]
    }

    fn number(&mut self, range: std::ops::Range<i64>) -> String {
        self.random.random_range(range).to_string()
    }

    fn argument(&mut self, kind: &str, prefix: &str) -> String {
        let now_ms = self.stage.clock.wall_us() / 1000;
        match kind {
            "key" => format!("{prefix}{}", self.random.random_range(0..4)),
            "any_key" => {
                let prefix = self.choose(PREFIXES);
                self.argument("key", prefix)
            }
            "value" => self.choose(VALUES).to_owned(),
            "int" => self.number(-3..8),
            "float" => self.choose(&["0.1", "-2.5", "3", "1e3", "inf"]).to_owned(),
            "db" => self.number(0..3),
            "ms" => self.number(-5..60),
            "unix_ms" => self.number(now_ms - 20..now_ms + 100),
            "unix_s" => self.number(now_ms / 1000 - 1..now_ms / 1000 + 3),
            "field" => format!("f{}", self.random.random_range(0..4)),
            _ => panic!("{{{kind}}} is no kind of argument"),
        }
    }

    fn request(&mut self) -> Vec<Vec<u8>> {
        let (prefix, templates) = &self.groups[self.random.random_range(0..self.groups.len())];
        let (prefix, template) = (*prefix, templates[self.random.random_range(0..templates.len())]);
        let mut words = Vec::new();
        for word in split(template) {
            let kind = word.strip_prefix(b"{").and_then(|word| word.strip_suffix(b"}"));
            words.push(match kind.map(String::from_utf8_lossy) {
                Some(kind) => self.argument(&kind, prefix).into_bytes(),
                None => word,
            });
        }
        words
    }

    fn send(&mut self, client: &str, argv: Vec<Vec<u8>>) {
        self.stage.send(client, argv);
        while self.stage.next_reply(client).is_some() {}
    }

    fn send_text(&mut self, client: &str, request: &str) {
        self.send(client, request.split(' ').map(|word| word.as_bytes().to_vec()).collect());
    }

    fn step(&mut self) {
        let client = self.choose(&["A", "B"]);
        match self.random.random_range(0..100) {
            0..4 => {
                let db = self.argument("db", "");
                self.send_text(client, &format!("SELECT {db}"));
            }
            4..6 => self.send_text(client, "MULTI"),
            6..12 => self.send_text(client, "EXEC"),
            12..13 => self.send_text(client, "WATCH s0 l0"),
            13..25 => {
                let ms = self.random.random_range(1..40);
                self.stage.advance(ms);
            }
            25..26 => {
                let step_us = self.random.random_range(-500_000..500_000);
                self.stage.clock.step_wall_us(step_us);
            }
            _ => {
                let request = self.request();
                self.send(client, request);
            }
        }
    }
}

#[test]
fn every_command_that_writes_has_a_request() {
    let groups = groups();
    let has_request = |name: &str| {
        let mut requests = groups.iter().flat_map(|(_, requests)| requests);
        requests.any(|request| request.split(' ').next().is_some_and(|word| word.eq_ignore_ascii_case(name)))
    };
    for row in Commands::standard(Family::commands(FAMILIES)).available() {
        let writes = row.is(Flags::WRITE) || row.subcommands.iter().any(|row| row.is(Flags::WRITE));
        let name = row.full_name;
        // MIGRATE needs another server.
        assert!(!writes || name == "migrate" || has_request(name), "replay/requests.txt lacks {name}");
    }
}

#[test]
fn entries_of_random_commands_rebuild_the_same_state() {
    for seed in seeds(80) {
        let mut generator = Generator::new(seed);
        for _ in 0..400 {
            generator.step();
        }
        generator.stage.assert_replays();
        generator.stage.assert_reloads();
    }
}

#[test]
fn snapshot_scan_between_random_commands_returns_the_initial_state() {
    for seed in seeds(120) {
        let mut generator = Generator::new(seed);
        for _ in 0..150 {
            generator.step();
        }
        let before = generator.stage.copy_of_state();
        let packer = Packer::begin(generator.stage.engine.state(), BEGINNING);
        let mut packer = if seed % 3 == 0 { packer } else { packer.with_records() };
        generator.stage.engine.state_mut().begin_snapshot_scan();
        let (mut entries, mut garbage, mut more) = (Vec::new(), Vec::new(), true);
        while more {
            for _ in 0..generator.random.random_range(0..5) {
                generator.step();
            }
            let mut captured = Vec::new();
            more = generator.stage.engine.state_mut().scan_snapshot(1, &mut captured, &mut garbage);
            for key in &captured {
                packer.add(key.db, &key.key, &key.value, key.deadline, key.token, |entry| entries.push(entry));
            }
        }
        entries.extend(packer.finish());
        assert_eq!(state_of(&entries), before, "with seed {seed}");
    }
}

#[test]
fn count_of_growth_follows_each_request() {
    let sum = |state: &State| state.sum_of_item_bytes() as i64;
    for seed in seeds(100) {
        let mut generator = Generator::new(seed);
        for _ in 0..400 {
            let state = generator.stage.engine.state_mut();
            state.count_growth(true);
            let before_bytes = sum(state);
            let request = generator.request();
            generator.send("A", request.clone());

            // A flush is not counted, and the timer ends a count that the quota does not need.
            let state = generator.stage.engine.state();
            let shown = request.join(&b' ').escape_ascii().to_string();
            if let Some(grown_bytes) = state.grown_bytes().filter(|_| !shown.contains("FLUSH")) {
                assert_eq!(grown_bytes, sum(state) - before_bytes, "{shown} with seed {seed}");
            }
        }
    }
}

/// The size of all data as the commands that create them. A token counts like a deadline.
fn bytes_as_commands(state: &crate::database::keyspace::State) -> usize {
    let attribute_bytes = |key: &[u8]| crate::storage::journal::Effects::bytes_of(&[b"PEXPIREAT", key, &[0; 13]]);
    state.sum_over_keys(|key, value, count| command_bytes(key, value) + count * attribute_bytes(key))
        + state.receipts.bytes()
}

#[test]
fn no_request_adds_more_data_than_its_cost_says() {
    /// What a snapshot needs besides the arguments: lengths, scores, and the effects for attributes.
    const OVERHEAD_BYTES: usize = 128;
    const WRITE_NUMBERS: &[&str] = &["INCR", "DECR", "INCRBY", "DECRBY", "HINCRBY", "HSET", "HMSET"];
    let mut checked = 0;
    for seed in seeds(150) {
        let mut generator = Generator::new(seed);
        for _ in 0..400 {
            let request = generator.request();
            let argv: Vec<&[u8]> = request.iter().map(Vec::as_slice).collect();
            let Some(cost) = generator.stage.engine.cost_after_change(&argv) else {
                generator.send("A", request);
                continue;
            };
            let bytes_before = bytes_as_commands(generator.stage.engine.state());
            generator.stage.send("A", request.clone());
            let added_bytes = bytes_as_commands(generator.stage.engine.state()).saturating_sub(bytes_before);
            let is_number = WRITE_NUMBERS.iter().any(|name| name.as_bytes() == argv[0]);
            let bytes_max = match cost.added {
                Added::Nothing if is_number && cost.purpose != Purpose::Growth => NUMBER_BYTES_MAX,
                Added::Nothing => 0,
                Added::Attribute => argv[1].len() + OVERHEAD_BYTES,
                Added::Arguments => argv.concat().len() + OVERHEAD_BYTES,
                Added::Unknown => usize::MAX,
            };
            let shown = argv.join(&b' ');
            assert!(added_bytes <= bytes_max, "{} adds {added_bytes} bytes with {cost:?}", shown.escape_ascii());
            checked += u32::from(cost.added == Added::Nothing);
            // A blocked request must end before the next one is measured.
            while generator.stage.next_reply("A").is_none() {
                generator.stage.advance(5);
            }
        }
    }
    assert!(checked > cases(10_000), "{checked}");
}
