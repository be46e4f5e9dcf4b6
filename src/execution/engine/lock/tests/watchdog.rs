//! Transcripts of `lock-watchdog`. The connection `A` is the holder, and `B` is another process on its host.

use crate::execution::session::SessionFlags;
use crate::storage::journal::Memory;
use crate::testing::transcript::{BEGINNING, Stage, config_of};

const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";
const TAKE: &str = "A: SET k a NX PX 2000\nA= +OK";

const FORMS: [&str; 2] = ["k* 10s", "k* 10s connection"];

type Doubt = fn(&mut Stage);

const SECOND_CLIENTS: [Doubt; 2] =
    [|stage| stage.play("B: PEXPIRE k 2000"), |stage| stage.play("B: GETSET k b\nA: PEXPIRE k 2000")];
const LOST_HOLDERS: [Doubt; 4] = [
    |stage| stage.play("B: CLIENT KILL ID 1"),
    |stage| {
        stage.engine.open_sessions()[0].interrupt();
        stage.close("A");
    },
    |stage| stage.engine.close_connections(false),
    |stage| {
        stage.advance(5000);
        stage.engine.rebuild().expect("a sound journal");
    },
];

fn after(text: &str) -> Stage {
    with_rules(FORMS[0], text)
}

fn with_rules(rules: &str, text: &str) -> Stage {
    let mut stage = Stage::with_journal(config_of(&["--lock-watchdog", rules]), Box::new(Memory::keeping()));
    stage.play("A: CLIENT SETNAME a\nA= +OK\nB: CLIENT SETNAME b\nB= +OK");
    stage.play(text);
    stage
}

fn script(body: &str) -> String {
    format!("A: EVAL \"local r = redis.call {body}\" 1 k {OWNER}\nA= nil")
}

/// Asserts that the timer deletes `k` right after this time since the start.
#[track_caller]
fn assert_lasts(mut stage: Stage, ms: i64) -> Stage {
    stage.advance(BEGINNING.0 + ms - stage.clock.now().0);
    assert!(stage.engine.dataset.state.live_value(0, b"k", stage.clock.now()).is_some(), "it has ended early");
    stage.assert_replays();
    stage.assert_reloads();

    stage.advance(1);
    assert!(stage.engine.dataset.state.value(0, b"k").is_none(), "it lasts too long");
    stage
}

fn ends(stage: &Stage) -> Vec<(&str, &str, u64)> {
    stage.engine.dataset.recorder.observed().extensions.series().filter(|(.., count)| *count > 0).collect()
}

#[test]
fn watchdog_keeps_locks_until_their_maximum_and_no_other_keys() {
    let hash = |mode: &str| script(&format!("r('hset', 'k', {mode} ARGV[1], 1) r('pexpire', 'k', 2000)"));
    let scripted = script("r('set', 'k', 'a', 'px', 2000)");
    for take in [
        TAKE,
        "A: SETNX k a\nA: PEXPIRE k 2000",
        &scripted,
        &format!("{scripted}\nA: PSETEX k 2000 a"),
        &script("r('msetnx', 'j', 'a', 'k', 'a') r('pexpire', 'k', 2000)"),
        &script("r('incr', 'k') r('pexpire', 'k', 2000)"),
        &hash(""),
        &hash("'mode', 'write',"),
    ] {
        assert_eq!(ends(&assert_lasts(after(take), 12_000)), [("k*", "maximum_reached", 1)], "{take}");
        assert_lasts(after(&format!("{take}\nA.close")), 2000);
    }
    for other in [
        "A: SET k a PX 2000",
        "A: LOCK k a PX 2000",
        &format!("B: SET k a\n{}", script("r('pexpire', 'k', 2000)")),
        &format!("{TAKE}\nA: SET k data KEEPTTL"),
        &format!("{scripted}\nA: SET k data PX 2000"),
        &format!("{scripted}\nA: DEL k\nA: SET k a PX 2000"),
        &hash("'mode', 'read',"),
        &script("r('hset', 'k', 'visits', 1) r('pexpire', 'k', 2000)"),
    ] {
        assert_eq!(ends(&assert_lasts(after(other), 2000)), [], "{other}");
    }

    let mut stage = after("B: CONFIG SET lock-watchdog '[^K]* 1m'\nB= +OK\nB: SET K a NX PX 1\nB= +OK");
    stage.play(&script("r('set', 'redisson_unlock_latch:{k}:1', 1, 'px', 1)"));
    stage.play(&script("r('set', '{k}:' .. ARGV[1] .. ':rwlock_timeout:1', 1, 'px', 1)"));
    stage.play("advance 2\nB: DBSIZE\nB= :0");
}

#[test]
fn extended_lock_works_like_any_other() {
    let mut stage = after(TAKE);
    stage.play(
        r#"
        A: WATCH k
        A= +OK
        advance 5000
        B: SET k b NX
        B= nil
        B: PTTL k
        B= :1000
        B: LOCKS LIST
        B~ [["key", "k", .*"past-lease-ms", :3000, "watchdog-left-ms", :7000
        B: COPY k copy
        B= :1
        A: MULTI
        A= +OK
        A: PEXPIRE k 100
        A= +QUEUED
        A: EXEC
        A= [:1]
        advance 9800
        B: PTTL k
        B= :300
        A: UNLOCK k a
        A= :1
        "#,
    );
    stage.assert_replays();
    assert_eq!(ends(&stage), [("k*", "released", 1)]);
}

#[test]
fn write_lock_is_released_or_downgraded_past_its_lease() {
    let take = |reader| {
        script(&format!("r('hset', 'k', 'mode', 'write', ARGV[1] .. ':write', 1{reader}) r('pexpire', 'k', 2000)"))
    };
    let release = script(
        "r('hdel', 'k', ARGV[1] .. ':write') if r('hlen', 'k') == 1 then r('del', 'k') \
         else r('hset', 'k', 'mode', 'read') end",
    );
    after(&format!("{}\nadvance 5000\n{release}\nB: EXISTS k\nB= :0", take("")));
    assert_lasts(after(&format!("{}\nadvance 5000\n{release}", take(", ARGV[1], 1"))), 5000);
}

#[test]
fn lock_ends_a_second_after_the_last_connection_of_its_holder() {
    let mut stage = after(&format!("{TAKE}\nA.close\nadvance 999\nC: CLIENT SETNAME a\nadvance 4001\nC.close"));
    stage.play("B: LOCK k b PX 1000 BLOCK 0\nadvance 999\nB! nothing\nadvance 1\nB~ :");
    assert_eq!(ends(&stage), [("k*", "holder_gone", 1)]);

    // A process that starts later is another holder.
    assert_lasts(after(&format!("{TAKE}\nA.close\nadvance 1000\nC: CLIENT SETNAME a")), 2000);
    for rename in ["CLIENT SETNAME other", "RESET"] {
        assert_lasts(after(&format!("{TAKE}\nA: {rename}\nadvance 5000\nA.close")), 5999);
    }
    assert_lasts(after("C: SET k a NX PX 2000\nprobe: AGENT LEADER\nC.close"), 2000);
}

#[test]
fn silent_connection_counts_only_for_its_host() {
    for (addr, ms) in [("127.0.0.1:1", 12_000), ("127.0.0.2:1", 2000)] {
        let mut stage = after("C: SET k a NX PX 2000");
        let info = crate::execution::session::ClientInfo { addr: addr.to_owned(), ..Default::default() };
        stage.engine.sessions().insert(99, crate::execution::session::Session::new(99, 0, BEGINNING, info));
        stage.close("C");
        let mut stage = assert_lasts(stage, ms);
        assert_eq!(stage.engine.take_keepalive_requests().contains(&99), ms > 2000);
    }
}

#[test]
fn lock_in_doubt_stays_until_its_maximum() {
    for rules in FORMS {
        for doubt in SECOND_CLIENTS.into_iter().chain(LOST_HOLDERS) {
            let mut stage = with_rules(rules, &script("r('set', 'k', 'a', 'px', 2000)"));
            doubt(&mut stage);
            stage.play("A.close\nB.close");
            assert_lasts(stage, 12_000);
        }
    }
}

#[test]
fn rule_with_connection_ignores_the_other_connections_of_the_host() {
    let take = format!("C: CLIENT SETNAME a\nC= +OK\n{TAKE}");
    assert_lasts(with_rules(FORMS[1], &format!("{take}\nA.close")), 2000);
    assert_lasts(with_rules(FORMS[1], &format!("{take}\nA: RESET\nA: PEXPIRE k 2000\nC.close")), 12_000);
    assert_lasts(with_rules(FORMS[1], &format!("{take}\nC: PEXPIRE k 2000\nC.close\nA.close")), 12_000);

    let mut stage = with_rules(FORMS[1], &format!("{take}\nadvance 5000\nB: EXISTS k\nB= :1"));
    assert_eq!(stage.engine.take_keepalive_requests(), [1]);
    stage.play("A.close\nadvance 1\nB: EXISTS k\nB= :0");
    assert_eq!(ends(&stage), [("k*", "holder_gone", 1)]);
}

/// The time for which `k` outlasts its lease of 2 s after `renewal`, when the connections `C` and `D` have closed.
fn lasts_after_renewal(rules: &str, take: &str, doubt: Doubt, renewal: &str) -> i64 {
    let mut stage = with_rules(rules, take);
    doubt(&mut stage);
    stage.play(&format!("C: CLIENT SETNAME c\nD: CLIENT SETNAME d\n{renewal}\nadvance 3000"));
    assert!(stage.engine.dataset.state.value(0, b"k").is_some(), "the holder is connected");

    stage.play("C.close\nD.close\nadvance 1000");
    stage.engine.dataset.state.extension_ms(0, b"k", stage.clock.now()).map_or(0, |(past, left)| past + left)
}

#[test]
fn renewal_that_names_the_owner_ends_the_doubt() {
    let string = format!("A: SET k {OWNER} NX PX 2000");
    let hash = script("r('hset', 'k', ARGV[1], 1) r('pexpire', 'k', 2000)");
    let renew = format!("C: EVAL \"redis.call('pexpire', KEYS[1], 2000)\" 1 k 2000 {OWNER}");
    for rules in FORMS {
        for doubt in LOST_HOLDERS {
            for (take, renewal) in [
                (&string, &renew),
                (&hash, &renew),
                (&string, &format!("C: PEXPIRE k 2000\n{renew}")),
                (&string, &format!("C: SET k {OWNER} IFEQ {OWNER} PX 2000")),
            ] {
                assert_eq!(lasts_after_renewal(rules, take, doubt, renewal), 0, "{rules}: {renewal}");
            }
        }
    }
}

#[test]
fn doubt_stays_without_a_proof_or_with_a_second_client() {
    let take = format!("A: SET k {OWNER} NX PX 2000");
    let renew = |client, owner| format!("{client}: EVAL \"redis.call('pexpire', KEYS[1], 2000)\" 1 k {owner}");
    for rules in FORMS {
        for renewal in [
            "C: PEXPIRE k 2000".to_owned(),
            renew("C", "another-owner"),
            format!("C: PEXPIRE k 2000\nC: EVAL \"return redis.call('get', KEYS[1])\" 1 k {OWNER}"),
            format!("D: PEXPIRE k 2000\n{}", renew("C", OWNER)),
            format!("{}\n{}\n{0}", renew("C", OWNER), renew("D", OWNER)),
        ] {
            assert_eq!(lasts_after_renewal(rules, &take, LOST_HOLDERS[2], &renewal), 10_000, "{rules}: {renewal}");
        }

        assert_eq!(lasts_after_renewal(rules, &take, SECOND_CLIENTS[0], &renew("C", OWNER)), 10_000);
        assert_eq!(lasts_after_renewal(rules, "A: SET k 1 NX PX 2000", LOST_HOLDERS[2], &renew("C", "1")), 10_000);
    }
}

#[test]
fn overlap_says_why_the_extension_ended() {
    for (rules, event, end) in [
        (FORMS[0], "advance 7001", "maximum-reached"),
        (FORMS[0], "A.close\nadvance 1000", "holder-gone"),
        (FORMS[1], "A.close\nadvance 1", "connection-closed"),
        (FORMS[0], "D: CONFIG SET lock-watchdog off\nD= +OK\nadvance 1", "rule-removed"),
    ] {
        let mut stage = with_rules(rules, &format!("{TAKE}\nadvance 5000\n{event}"));
        stage.play("B: SET k b NX PX 2000\nB= +OK\nC: DELIFEQ k a\nC= :0\nB: LOCKS HISTORY OVERLAPS");
        stage.play(&format!(r#"B~ [["key", "k", .*"The watchdog let the lock expire .*"watchdog-end", "{end}""#));
    }
}

#[test]
fn offered_command_has_the_rules_of_the_moment() {
    let mut stage = after("A: SET job:1 a NX PX 1");
    stage.play(
        r#"
        advance 2
        B: SET job:1 b NX PX 2000
        B= +OK
        A: DELIFEQ job:1 a
        B: CONFIG SET lock-watchdog 'stock:* 30s connection'
        B= +OK
        B: LOCKS HISTORY OVERLAPS
        B~ [["key", "job:1", .*lock-watchdog 'stock:* 30s connection job:* 1m'", "watchdog-costs", "A matching key
        "#,
    );
}

#[test]
fn unreachable_holder_has_the_session_timeout() {
    for (rules, ms) in FORMS.into_iter().zip([10_999, 9999]) {
        let mut stage = with_rules(rules, TAKE);
        stage.engine.open_sessions()[0].set_flags(SessionFlags::UNREACHABLE);
        stage.close("A");
        assert_lasts(stage, ms);
    }
}

#[test]
fn new_rules_apply_to_held_locks_but_revive_none() {
    let set = |rules| format!("B: CONFIG SET lock-watchdog '{rules}'\nB= +OK");
    assert_lasts(after(&format!("{}\n{TAKE}\n{}\nA.close", set(""), set("k 3s * 1h"))), 5000);
    for (rules, ms) in [("k 4s", 6000), ("? 1m", 62_000)] {
        assert_lasts(after(&format!("{TAKE}\nadvance 5000\n{}", set(rules))), ms);
    }
    after(&format!("{TAKE}\nadvance 5000\n{}\nadvance 0\nB: DBSIZE\nB= :0", set("")));
    after(&format!("{TAKE}\nA: CLIENT PAUSE 60000 WRITE\nadvance 13000\n{}\nB: GET k\nB= nil", set("k 1h")));
}

#[test]
fn neither_the_wall_clock_nor_swapdb_moves_the_maximum() {
    let mut stage = after(&format!("A: SET k a NX PXAT {}\nadvance 5000", BEGINNING.0 + 2000));
    stage.clock.step_wall_us(3_600_000_000);
    stage.play("B: WATCH k\nB: SWAPDB 0 1\nB: SWAPDB 0 1");
    assert_lasts(stage, 12_000);
}

#[test]
fn end_of_an_extended_fair_lock_wakes_waiters_that_have_left_the_queue() {
    let mut stage = after(&script("r('hset', 'k', ARGV[1], 1) r('pexpire', 'k', 2000)"));
    stage.play(&format!("B: SUBSCRIBE redisson_lock__channel:{{k}}:{OWNER}1\nB~ [\"subscribe\"\nB~ [\"message"));
    stage.play("advance 5000\nB! nothing\nA: DEL k\nB~ [\"message\", .*\"0\"]");
}

#[test]
fn option_needs_valid_rules() {
    for bad in ["k", "k 30", "5m k", "k 0s", "k -1s", "k 1s j", "k 999d", "k nans"] {
        after(&format!("A: CONFIG SET lock-watchdog '{bad}'\nA~ -ERR .*for example 'orders:* 5m stock:* 30s'"));
    }
}

#[test]
fn holder_has_time_to_set_its_name_after_a_reset_or_a_stall() {
    let reset = "C: CLIENT SETNAME a\nA.close\nadvance 5000\nC: RESET\nadvance 500\nC: CLIENT SETNAME a";
    assert_lasts(after(&format!("{TAKE}\n{reset}")), 12_000);

    let mut stage = after(&format!("{TAKE}\nA.close"));
    stage.engine.watch_for_stalls();
    stage.clock.advance_us(1_900_000);
    stage.play("advance 10\nC: CLIENT SETNAME a");
    assert_lasts(stage, 12_000);
}

#[test]
fn data_that_mset_stores_over_a_lock_are_not_extended() {
    let mut stage = after(&format!("{TAKE}\nadvance 5000\nA: MSET k data other data\nA: PEXPIRE k 100"));
    assert_eq!(ends(&stage), [("k*", "released", 1)]);
    stage.assert_replays();
    stage.play("advance 101\nB: EXISTS k\nB= :0");
}

#[test]
fn plain_set_ends_an_extension() {
    for (ttl, keys) in [("KEEPTTL", 0), ("EX 60", 1)] {
        let stage = after(&format!("{TAKE}\nadvance 5000\nA: SET k data {ttl}\nadvance 1\nB: DBSIZE\nB= :{keys}"));
        assert_eq!(ends(&stage), [("k*", "released", 1)]);
    }
}
