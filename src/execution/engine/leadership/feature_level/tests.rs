//! What a cluster refuses below a level, and that everything new declares its level.

use crate::config::Config;
use crate::database::effect::apply::apply;
use crate::execution::engine::{Commands, Family, ServerCommand};
use crate::execution::server_commands::FAMILIES;
use crate::storage::journal::Entry;
use crate::storage::replication::{FeatureLevel, LevelSupport};
use crate::testing::transcript::{Stage, config_of};

/// A server of a version in which PUBLISH is new.
fn stage_with_new_command() -> Stage {
    let commands = Family::commands(FAMILIES).map(|command| match command.spec.name {
        "publish" => &*Box::leak(Box::new(ServerCommand { spec: command.spec.needs_level(13), ..*command })),
        _ => command,
    });
    let mut stage = Stage::new();
    // Only a table with renamed commands is not shared with other tests.
    let config = config_of(&["--rename-command FLUSHDB secret"]);
    stage.engine.local.commands = Commands::renamed(commands, config.renames()).expect("a valid name");
    stage
}

fn report(stage: &mut Stage, other: LevelSupport) {
    let members = [(1, Some(LevelSupport::up_to(None))), (2, Some(other))];
    stage.engine.raise_feature_level(members.into_iter(), |node| node.to_string());
}

fn ask(stage: &mut Stage, request: &str) -> String {
    stage.send("A", crate::testing::transcript::split(request));
    stage.next_reply("A").expect("a reply")
}

#[test]
fn a_new_command_is_refused_everywhere_until_the_level_rises() {
    const REFUSED: &str = "-ERR 'publish' needs feature level 13, and the cluster has level 12: node 2 runs an older";
    let requests = [
        "PUBLISH c m",
        "EVAL \"return redis.call('publish', 'c', 'm')\" 0",
        "ACL SETUSER a +publish",
        "ACL SETUSER b +@all -publish",
        "ACL SETUSER c (+publish)",
        "ACL SETUSER d +publish|c",
    ];
    let mut stage = stage_with_new_command();
    assert_eq!(ask(&mut stage, requests[0]), ":0", "a single server has no level");
    stage.lead_cluster();
    report(&mut stage, LevelSupport { supported: FeatureLevel::MINIMUM, allowed: FeatureLevel::MINIMUM });
    for request in requests {
        let reply = ask(&mut stage, request);
        assert!(reply.starts_with(REFUSED), "{request}: {reply}");
    }
    assert_eq!(ask(&mut stage, "ACL SETUSER e +@pubsub"), "+OK");
    assert_eq!(ask(&mut stage, "MULTI"), "+OK");
    assert!(ask(&mut stage, requests[0]).starts_with(REFUSED));
    assert!(ask(&mut stage, "EXEC").starts_with("-EXECABORT"));
    report(&mut stage, LevelSupport::up_to(None));
    // The level never falls.
    report(&mut stage, LevelSupport::up_to(Some(12)));
    for request in requests {
        assert!(!ask(&mut stage, request).starts_with('-'), "{request}");
    }
    assert_eq!(stage.copy_of_state().feature_level, FeatureLevel::SUPPORTED);
}

#[test]
fn a_log_of_a_later_level_asks_for_an_upgrade() {
    let (mut stage, mut entry) = (Stage::new(), Entry::default());
    entry.effects.push(0, &[b"REQUIRE-FEATURE-LEVEL", b"999"]);
    let dataset = &mut stage.engine.dataset;
    let error = apply(&mut dataset.state, &entry, &dataset.limits).expect_err("an unknown level");
    assert!(error.contains("has feature level 999") && error.ends_with("Upgrade it"), "{error}");
}

/// `minimum_level.txt` lists the commands and the replicated settings of 0.12.0.
#[test]
fn new_commands_and_replicated_settings_declare_a_level() {
    let old: Vec<_> = include_str!("minimum_level.txt").split_whitespace().collect();
    let rows = Commands::standard(Family::commands(FAMILIES)).available();
    let rows = rows.flat_map(|row| std::iter::once(row).chain(&row.subcommands));
    let commands = rows.map(|row| (row.full_name, row.spec.level().0));
    let config = Config::default();
    let all = config.query(&[b"*"]);
    let settings = config.cluster_values(&all.iter().map(|(name, _)| &name[..]).collect::<Vec<_>>());
    for (name, level) in commands.chain(settings.iter().map(|(name, _)| (*name, Config::level_of(name.as_bytes())))) {
        assert_eq!(level == 0, old.contains(&name), "only what is new calls `needs_level`: {name}");
    }
}
