//! `lock-max-hold`.

use crate::execution::server_commands::lock_metrics;
use crate::testing::single::SingleServer as Server;
use crate::testing::transcript::LockCall::{self, Lock, Read, Renew, Unlock, Unwrite, Write};

const LEASE_MS: i64 = 3000;

/// A server on which the keys `job*` can be held for two seconds.
fn bounded() -> Server {
    let mut server = Server::new();
    assert_eq!(server.ask("CONFIG SET lock-max-hold 'job* 2s'"), "+OK");
    server
}

fn call(server: &mut Server, call: LockCall) -> String {
    server.ask(&call.request("job", LEASE_MS))
}

#[track_caller]
fn assert_ended_by_rule(server: &mut Server) {
    let history = server.ask("LOCKS HISTORY");
    assert_eq!(history.matches(r#""end", "max-hold""#).count(), 1, "{history}");
    assert_eq!(history.matches(r#""end", "#).count(), 1, "{history}");
    assert_eq!(lock_metrics(&mut server.stage.engine).overdue, 1);
}

#[test]
fn overdue_lock_of_redisson_keeps_its_value_and_its_last_lease() {
    let mut server = bounded();
    assert_eq!([call(&mut server, Lock), call(server.pass(2000), Renew)], [":1", ":1"]);
    assert_eq!([call(server.pass(1000), Renew), server.ask("PTTL job")], [":1", ":2000"]);
    assert!(call(&mut server, Lock).starts_with("-ERR lock-max-hold"));

    assert_eq!([call(server.pass(2000), Renew), server.ask("PTTL job")], [":1", ":0"]);
    assert_eq!(server.pass(1).ask("EXISTS job"), ":0");
    assert_ended_by_rule(&mut server);
    assert_eq!([call(&mut server, Lock), call(&mut server, Lock)], [":1", ":2"], "the next hold has its own time");
}

#[test]
fn holder_of_an_overdue_lock_can_release_it() {
    // The reentry of a writer has added a second lease, which the inner release shortens.
    for (take, release, left) in [(Lock, Unlock, ":500"), (Write, Unwrite, ":3000")] {
        let mut server = bounded();
        assert_eq!([call(&mut server, take), call(&mut server, take)], [":1", ":2"]);
        server.pass(2500);
        for reentry in [take, Read] {
            assert!(call(&mut server, reentry).starts_with("-ERR lock-max-hold"), "{reentry:?}");
        }

        assert_eq!([call(&mut server, release), server.ask("PTTL job")], [":1", left]);
        assert_eq!([call(&mut server, release), server.ask("EXISTS job")], [":0", ":0"]);
        assert!(server.ask("LOCKS HISTORY").contains(r#""end", "released""#));
    }
}

#[test]
fn one_script_renews_all_keys_except_the_overdue_locks() {
    let mut server = bounded();
    for key in ["job:old", "other"] {
        server.ask(&Lock.request(key, LEASE_MS));
    }
    server.send("HSET job:data count 1").send("PEXPIRE job:data 3000").send("SET job:text a PX 3000").pass(1500);
    server.send(&Lock.request("job:new", LEASE_MS)).pass(1000);

    let keys = ["job:old", "job:new", "other", "job:data", "job:text"];
    let renew = "local n = 0 for _, k in ipairs(KEYS) do n = n + redis.call('pexpire', k, 3000) end return n";
    assert_eq!(server.ask(&format!("EVAL \"{renew}\" 5 {}", keys.join(" "))), ":5");
    assert_eq!(keys.map(|key| server.ask(&format!("PTTL {key}"))), [":500", ":3000", ":3000", ":3000", ":3000"]);
    assert_eq!(server.ask("EVAL \"return redis.call('hincrby', KEYS[1], 'count', 1)\" 1 job:data"), ":2");
}

#[test]
fn operator_can_give_an_overdue_lock_more_time() {
    for remedy in ["PEXPIRE job 3000", "CONFIG SET lock-max-hold off"] {
        let mut server = bounded();
        call(&mut server, Lock);
        call(server.pass(2500), Renew);
        call(server.send(remedy), Renew);
        assert_eq!(server.ask("PTTL job"), ":3000");
        assert!(server.pass(3001).ask("LOCKS HISTORY").contains(r#""end", "expired""#));
    }
}

#[test]
fn time_of_a_hold_continues_through_a_crash() {
    let mut server = Server::with_options(&["--lock-max-hold", "job* 2s"]);
    call(&mut server, Lock);
    call(server.pass(1500), Renew);
    let left = server.crash().pass(1000).ask("PTTL job");
    assert_eq!([call(&mut server, Renew), server.ask("PTTL job")], [":1".to_owned(), left]);
}

#[test]
fn overdue_lease_of_lock_is_revoked_and_keeps_others_out_until_its_end() {
    for mode in ["", "SHARED LIMIT 1"] {
        let (mut server, renew) = (bounded(), format!("LOCK job a PX 3000 {mode} XX"));
        let token = server.ask(&format!("LOCK job a PX 3000 {mode}"));
        assert_eq!(server.pass(2000).ask(&renew), token);

        assert_eq!(server.pass(1000).ask(&renew), "nil");
        assert_ended_by_rule(&mut server);
        assert_eq!(server.ask(&format!("LOCK job a PX 3000 {mode}")), "nil");
        assert_eq!(server.ask("LOCKREVOKE job a"), ":2000");

        let take = format!("LOCK job b PX 3000 {mode}");
        assert_eq!(server.pass(2000).ask(&take), "nil");
        assert!(server.pass(1).ask(&take).starts_with(':'));
        assert_ended_by_rule(&mut server);
    }
}

#[test]
fn each_reader_has_its_own_time() {
    let mut server = bounded();
    server.send("LOCK job a PX 3000 SHARED").pass(1500).send("LOCK job b PX 3000 SHARED").pass(1000);
    assert_eq!(server.ask("LOCK job a PX 3000 SHARED XX"), "nil");
    assert!(server.ask("LOCK job b PX 3000 SHARED XX").starts_with(':'));
}

#[test]
fn session_locks_final_leases_and_other_keys_are_not_revoked() {
    let requests = [
        ("LOCK job a SESSION", "LOCK job a SESSION XX"),
        ("LOCK job a PX 3000", "LOCK job a PX 3000 XX FINAL"),
        ("LOCK other a PX 3000", "LOCK other a PX 3000 XX"),
    ];
    for (take, renew) in requests {
        let mut server = bounded();
        let token = server.ask(take);
        assert_eq!(server.pass(2500).ask(renew), token, "{renew}");
    }
}

#[test]
fn rule_needs_a_time_with_a_unit_and_nothing_else() {
    let mut server = bounded();
    for invalid in ["job*", "job* 5", "job* 5m connection"] {
        assert!(server.ask(&format!("CONFIG SET lock-max-hold '{invalid}'")).contains("orders:* 10m"), "{invalid}");
    }
    assert!(server.ask("CONFIG GET lock-max-hold").contains("job* 2s"));
}

/// How often the list and the details of `job` say that the rule ends a hold.
fn marks(server: &mut Server) -> [usize; 2] {
    ["LOCKS LIST", "LOCKS GET job"].map(|request| server.ask(request).matches(r#""max-hold", :1"#).count())
}

#[test]
fn lock_of_redisson_is_marked_from_its_ignored_renewal_until_it_gets_more_time() {
    for take in [Lock, Write] {
        let mut server = bounded();
        call(&mut server, take);
        assert_eq!(marks(server.pass(2500)), [0, 0], "its holder may have crashed");
        assert!(call(&mut server, take).starts_with("-ERR lock-max-hold"));
        assert_eq!(marks(&mut server), [1, 2]);
        assert_eq!(marks(server.send("PEXPIRE job 3000")), [0, 0]);
    }

    let mut server = bounded();
    call(&mut server, Lock);
    call(server.pass(2500), Renew);
    assert_eq!(marks(&mut server), [1, 2]);
}

#[test]
fn placeholder_is_marked_only_if_the_rule_has_revoked_its_hold() {
    for mode in ["", "SHARED"] {
        for (end, expected) in [(format!("LOCK job a PX 3000 {mode} XX"), [1, 2]), ("LOCKREVOKE job a".into(), [0, 0])]
        {
            let mut server = bounded();
            server.send(&format!("LOCK job a PX 3000 {mode}")).pass(2500).ask(&end);
            assert_eq!(marks(&mut server), expected, "{end}");
        }
    }
}
