//! A client behind an agent on a bare engine, whose links are cut. `testing/simulation/agents/` adds changes of the
//! leader.

mod planned;
mod redisson;

use crate::agent_protocol::frame::CloseReason;
use crate::agent_protocol::relay::Phase;
use crate::base::limits::{AGENT_STATE_BYTES_MAX, LOCK_PLACE_AWAITED_MS, RECEIPT_BYTES_MAX, RECEIPT_KEPT_MS};
use crate::base::mistake::{Mistake, make};
use crate::config::Config;
use crate::execution::session::SessionFlags;
use crate::storage::journal::{Memory, WriteClass};
use crate::testing::transcript::{AgentClient, AgentLink, Stage, config_of};

struct Setup {
    stage: Stage,
    client: AgentClient,
}

impl Setup {
    fn new(options: &[&str]) -> Self {
        Self::on(Stage::with_journal(config_of(options), Box::new(Memory::keeping())))
    }

    fn on(stage: Stage) -> Self {
        let mut setup = Self { stage, client: AgentClient::new(1) };
        setup.replies();
        setup
    }

    fn replies(&mut self) -> String {
        self.client.exchange(&mut self.stage);
        self.client.replies().join("; ")
    }

    fn ask(&mut self, requests: &str) -> String {
        self.client.send(requests);
        self.replies()
    }

    /// The requests run, and the link fails before their replies arrive.
    fn lose(&mut self, requests: &str) -> &mut Self {
        self.client.send(requests);
        self.client.deliver(&mut self.stage);
        self.cut()
    }

    fn cut(&mut self) -> &mut Self {
        self.client.cut().iter_mut().for_each(|link| link.close(&mut self.stage));
        self
    }

    fn pass(&mut self, ms: i64) -> &mut Self {
        for _ in 0..ms / 1000 {
            self.stage.advance(1000);
            self.stage.engine.tick();
        }
        self
    }

    #[track_caller]
    fn assert_closes(&mut self, reason: CloseReason) {
        assert_eq!((self.replies(), self.client.relay.phase()), (String::new(), Phase::Closed(reason)));
    }
}

#[test]
fn lost_replies_come_from_receipts_and_later_reads_run_again() {
    for mut setup in [Setup::new(&[]), Setup::on(Stage::new())] {
        assert_eq!(setup.lose("GET k; INCR k; INCR k; GET k").replies(), r#"nil; :1; :2; "2""#);
        let report = &setup.client.relay.report;
        assert_eq!((report.replies_from_receipts, report.repeated_requests), (3, 1));
    }
}

#[test]
fn receipts_outlast_a_replay_and_a_snapshot_and_hide_id_and_password() {
    let mut setup = Setup::new(&["--requirepass", "secret"]);
    setup.client = AgentClient::new(u128::from_le_bytes(*b"0123456789abcdef"));
    setup.ask("AUTH secret; INCR k; GET k; INCR k");
    setup.stage.assert_replays();
    setup.stage.assert_reloads();
    let entries = setup.stage.engine.recovered();
    let log: String = entries.iter().map(|entry| entry.effects.as_bytes().escape_ascii().to_string()).collect();
    assert!(log.contains("RECEIPT") && !log.contains("secret") && !log.contains("0123456789abcdef"), "{log}");
}

#[test]
fn without_a_leader_only_writes_get_readonly() {
    let mut setup = Setup::new(&[]);
    let client = &mut setup.cut().client;
    client.send("CONFIG GET databases; set k v; INFO; GET k; EVALSHA 0 0; LOCK k a; FUNCTION FLUSH; NOSUCH");
    client.relay.check_time(client.relay.deadline().expect("it waits"));
    let codes: Vec<String> = client.replies().iter().map(|reply| reply.split(' ').take(1).collect()).collect();
    assert_eq!(codes.join(" "), "-LOADING -READONLY -LOADING -LOADING -READONLY -READONLY -READONLY -LOADING");
}

#[test]
fn reads_cost_no_entry() {
    let mut setup = Setup::new(&[]);
    let before = setup.stage.engine.journal_offset();
    setup.ask("GET k; SELECT 1; DEL k; PUBLISH nobody m; SUBSCRIBE redisson_lock__channel:{k}");
    setup.cut().replies();
    assert_eq!(setup.stage.engine.journal_offset(), before);
}

/// In the simulator both entries would be in one batch of the log, which is committed as a whole.
#[test]
fn a_receipt_is_in_the_entry_of_its_write() {
    for (mistake, reply) in [(Some(Mistake::ReceiptInLaterEntry), ":2"), (None, ":1")] {
        make(mistake);
        let (stage, journal) = Stage::with_flaky_journal(Config::default());
        let mut setup = Setup::on(stage);
        journal.commit_all();
        setup.ask("INCR k");
        journal.commit(1);
        journal.lose();
        setup.stage.engine.recover_if_lost();
        let early = setup.replies();
        journal.commit_all();
        assert_eq!(early + &setup.replies(), reply);
    }
}

#[test]
fn a_full_disk_takes_a_release_with_a_small_receipt() {
    let (stage, journal) = Stage::with_flaky_journal(Config::default());
    let mut setup = Setup::on(stage);
    setup.stage.play("A: LOCK k a PX 1000\nA: SETRANGE long 9999 x");
    journal.commit_all();
    journal.refuse(&[WriteClass::Growth]);
    setup.ask("GET long; UNLOCK k a");
    journal.commit_all();
    assert!(setup.replies().ends_with("; :1"));
    assert!(setup.stage.engine.recovered().pop().expect("the release").effects.as_bytes().len() < 500);
}

#[test]
fn login_database_protocol_and_names_continue() {
    let mut setup = Setup::new(&["--requirepass", "secret", "--user", "app", "on", ">pw", "~*", "+@all"]);
    setup.ask(
        "HELLO 3 AUTH app pw SETNAME old; AUTH app wrong; CLIENT SETNAME new; CLIENT SETINFO lib-name l; SELECT 2",
    );
    let info = setup.cut().ask("CLIENT INFO");
    assert!(["name=new ", "db=2 ", "user=app ", "resp=3", "lib-name=l "].iter().all(|it| info.contains(it)), "{info}");
    setup.ask(r#"HELLO 2 SETNAME """#);
    assert_eq!(setup.cut().ask("CLIENT GETNAME; HGETALL h; RESET"), "nil; []; +RESET");
    assert_eq!(setup.cut().ask("GET k"), "-NOAUTH Authentication required.");
}

#[test]
fn a_changed_password_closes_the_connection() {
    for login in ["PING", "CONFIG SET requirepass old; AUTH old"] {
        let mut setup = Setup::new(&[]);
        setup.ask(&format!("{login}; CONFIG SET requirepass new"));
        setup.lose("GET k").assert_closes(CloseReason::State);
    }
}

#[test]
fn a_transaction_continues_and_a_watch_breaks() {
    let mut setup = Setup::new(&[]);
    setup.ask("MULTI; INCR k; MULTI");
    assert_eq!(setup.lose("INCR k").replies(), "+QUEUED");
    assert_eq!(setup.cut().ask("EXEC"), "[:1, :2]");
    setup.ask("MULTI; INCR k; NOSUCH");
    assert!(setup.cut().ask("EXEC; WATCH k").starts_with("-EXECABORT"));
    assert_eq!(setup.cut().ask("MULTI; EXEC; WATCH k"), "+OK; *nil; +OK");
    assert_eq!(setup.cut().ask("UNWATCH; MULTI; INCR k; EXEC"), "+OK; +OK; +QUEUED; [:3]");
}

#[test]
fn muted_requests_run_once() {
    let mut setup = Setup::new(&[]);
    assert_eq!(setup.lose("CLIENT REPLY OFF; INCR k").ask("INCR k; CLIENT REPLY ON; CLIENT REPLY SKIP"), "+OK");
    assert_eq!(setup.cut().ask("INCR k; GET k"), r#""3""#);
}

#[test]
fn a_blocked_command_keeps_its_deadline_and_its_position_in_a_stream() {
    let mut setup = Setup::new(&[]);
    setup.ask("BLPOP l 5");
    setup.client.now.0 += 3000;
    assert_eq!(setup.cut().replies() + &setup.pass(1000).replies(), "");
    assert_eq!(setup.pass(1000).ask("XREAD BLOCK 0 STREAMS s $"), "*nil");
    setup.cut().stage.play("A: XADD s 1-1 f v");
    assert_eq!(setup.replies(), r#"[["s", [["1-1", ["f", "v"]]]]]"#);
}

/// After a failover, a link that the agent has given up can arrive through a follower, and close the one that it uses.
#[test]
fn no_later_owner_passes_a_waiter_whose_link_is_replaced() {
    for does_repeat in [true, false] {
        let mut setup = Setup::new(&[]);
        setup.stage.play("A: LOCK k holder PX 60000\nA~ :");
        assert_eq!(setup.ask("LOCK k first PX 60000 BLOCK 0"), "");
        let _earlier = setup.client.cut();
        setup.client.deliver(&mut setup.stage);
        setup.stage.play("A: UNLOCK k holder\nA= :1\nA: LOCK k later PX 60000\nA= nil");

        if does_repeat {
            assert!(setup.replies().starts_with(':'));
        } else {
            setup.pass(LOCK_PLACE_AWAITED_MS).stage.play("A: LOCK k later PX 60000\nA~ :");
        }
    }
}

#[test]
fn session_locks_continue_until_the_client_leaves() {
    let mut setup = Setup::new(&[]);
    setup.stage.play("A: LOCK k b PX 1500\nA~ :");
    setup.ask("LOCK s a SESSION SHARED; LOCK k a SESSION BLOCK 0");
    assert!(setup.pass(2000).cut().replies().starts_with(':'));
    assert_eq!(setup.pass(30_000).ask("EXISTS k s"), ":2");
    setup.client.relay.end(CloseReason::Client, setup.client.now);
    setup.replies();
    setup.cut().stage.play("A: DBSIZE\nA= :0");
}

#[test]
fn the_state_follows_each_change_of_session_locks_and_settings() {
    for (change, db) in [("DEL b", 1), ("DEL b\nA: SWAPDB 1 2", 2)] {
        let mut setup = Setup::new(&[]);
        setup.ask("SELECT 1; LOCK a o SESSION; LOCK b o SESSION; CLIENT SETNAME n; LOCK c o SESSION; UNLOCK a o");
        setup.stage.play(&format!("A: SELECT 1\nA: {change}"));
        setup.ask("GET k");
        assert_eq!(setup.cut().ask("CLIENT GETNAME"), r#""n""#);
        setup.ask("SUBSCRIBE holdfast_queue:a");
        setup.cut().replies();
        assert_eq!(setup.pass(30_000).client.relay.phase(), Phase::Serving);
        setup.stage.play(&format!("B: SELECT {db}\nB= +OK\nB: KEYS *\nB= [\"c\"]"));
    }
}

#[test]
fn a_connection_continues_only_while_its_session_locks_fit_into_the_state() {
    let keys: Vec<_> = (0..10).map(|nth| nth.to_string().repeat(AGENT_STATE_BYTES_MAX / 10)).collect();
    for releases in [false, true] {
        let mut setup = Setup::new(&[]);
        keys.iter().for_each(|key| drop(setup.ask(&format!("LOCK {key} o SESSION"))));
        if releases {
            setup.ask(&format!("UNLOCK {} o", keys[0]));
            setup.cut().replies();
            assert_eq!(setup.pass(30_000).ask("DBSIZE"), ":9");
        } else {
            setup.cut().assert_closes(CloseReason::State);
        }
    }
}

#[test]
fn a_lost_session_lock_closes_the_connection() {
    let mut setup = Setup::new(&[]);
    setup.ask("LOCK k a SESSION");
    setup.cut().pass(11_000).stage.play("A: LOCK k a SESSION\nA~ :");
    setup.assert_closes(CloseReason::State);
}

#[test]
fn a_session_lock_is_restored_only_with_the_right_to_it() {
    let mut setup = Setup::new(&[]);
    setup.ask("LOCK k a SESSION; ACL SETUSER default resetkeys ~other");
    setup.cut().assert_closes(CloseReason::State);
}

#[test]
fn waiters_and_caches_learn_what_they_may_have_missed() {
    let mut setup = Setup::new(&[]);
    setup.ask("HELLO 3; CLIENT TRACKING ON BCAST; SET k v; SUBSCRIBE redisson_lock__channel:{k} holdfast_queue:a");
    setup.cut().stage.play("A: DEL k");
    let messages = r#">["message", "redisson_lock__channel:{k}", "0"]; >["invalidate", nil]; "#;
    assert_eq!(setup.replies(), messages.to_owned() + r#">["message", "holdfast_queue:a", ""]"#);
}

#[test]
fn a_connection_that_may_have_missed_messages_closes() {
    for request in ["SUBSCRIBE news", "SUBSCRIBE news-channel", "PSUBSCRIBE *", "MONITOR"] {
        let mut setup = Setup::new(&[]);
        setup.ask(request);
        setup.cut().assert_closes(CloseReason::State);
    }
}

#[test]
fn a_subscriber_gets_its_receipts_before_it_closes() {
    let mut setup = Setup::new(&[]);
    setup.ask("HELLO 3; SUBSCRIBE news");
    assert_eq!(setup.lose("INCR k; INCR k").replies(), ":1; :2");
    setup.assert_closes(CloseReason::State);
}

#[test]
fn an_option_restores_all_subscriptions_but_those_of_caches() {
    let mut setup = Setup::new(&[]);
    setup.client.relay.restores_subscriptions = true;
    setup.cut().ask("SUBSCRIBE news; PSUBSCRIBE n*; SSUBSCRIBE news");
    assert_eq!(setup.cut().replies(), "");
    setup.stage.play("A: PUBLISH news m\nA= :2\nA: SPUBLISH news m\nA= :1");
    assert_eq!(setup.ask("SUBSCRIBE __redis__:invalidate").matches("message").count(), 3);
    setup.cut().assert_closes(CloseReason::State);
}

#[test]
fn a_released_permit_is_not_restored() {
    let mut setup = Setup::new(&[]);
    setup.stage.play("A: LOCK permits b SESSION SHARED\nA~ :");
    setup.ask("LOCK k a SESSION; LOCK held a SESSION SHARED; LOCK permits a SESSION SHARED; UNLOCK permits a");
    setup.stage.play("A: UNLOCK permits b\nA= :1");
    setup.cut().replies();
    assert_eq!(setup.pass(30_000).ask("EXISTS k held"), ":2");
}

#[test]
fn a_killed_client_and_an_administrative_request_do_not_continue() {
    let mut setup = Setup::new(&[]);
    setup.stage.play("A: CLIENT KILL TYPE normal\nA= :1");
    setup.assert_closes(CloseReason::Server);
    Setup::new(&[]).lose("CLIENT KILL TYPE pubsub").assert_closes(CloseReason::Unrepeatable);
}

#[test]
fn a_link_that_closes_because_of_a_node_continues() {
    let mut setup = Setup::new(&[]);
    setup.stage.engine.open_sessions()[0].interrupt_for_node();
    assert_eq!(setup.ask("INCR k"), ":1");
    // Whatever has closed it at the end of an earlier leadership.
    setup.stage.engine.open_sessions()[0].interrupt();
    setup.stage.engine.close_connections(false);
    assert_eq!(setup.ask("INCR k"), ":2");
}

#[test]
fn a_restart_without_the_journal_closes_the_connection() {
    let mut setup = Setup::new(&[]);
    setup.ask("SET k v");
    setup.stage = Stage::new();
    setup.assert_closes(CloseReason::DataLoss);
}

#[test]
fn old_receipts_are_forgotten_and_an_idle_connection_stays_ahead_of_them() {
    let mut setup = Setup::new(&[]);
    setup.ask("INCR k");
    setup.pass(RECEIPT_KEPT_MS + 2000).replies();
    assert_eq!(setup.stage.engine.dataset.state.receipts.bytes(), 0);
    assert_eq!(setup.lose("GET k").replies(), r#""1""#);
    setup.lose("INCR k").pass(2 * RECEIPT_KEPT_MS).assert_closes(CloseReason::NoReceipt);
    setup.stage.assert_replays();
}

#[test]
fn a_stall_of_the_server_forgets_no_receipt() {
    let mut setup = Setup::new(&[]);
    setup.lose("INCR k").pass(1000).stage.advance(2 * RECEIPT_KEPT_MS);
    assert_eq!(setup.pass(1000).replies(), ":1");
}

#[test]
fn a_receipt_gives_the_next_request_no_more_time() {
    let mut setup = Setup::new(&[]);
    setup.lose("INCR k").client.send("INCR k");
    setup.client.now.0 += 3000;
    assert!(setup.replies().starts_with(":1; -READONLY"));
    setup.stage.play("A: GET k\nA= \"1\"");
}

#[test]
fn an_idle_link_gets_no_stamp_if_it_is_quiet() {
    for is_quiet in [true, false] {
        let mut setup = Setup::new(&[]);
        setup
            .stage
            .engine
            .open_sessions()
            .iter()
            .filter(|_| !is_quiet)
            .for_each(|it| it.clear_flags(SessionFlags::QUIET));
        setup.pass(1000).replies();
        let mut writer = AgentClient::new(2);
        writer.send("INCR n");
        writer.exchange(&mut setup.stage);

        setup.pass(2 * RECEIPT_KEPT_MS);
        setup.client.deliver(&mut setup.stage);
        assert!(setup.stage.engine.dataset.state.receipts.horizon() > 0);
        assert_eq!(setup.client.link.as_ref().map(|link| link.to_agent.is_empty()), Some(is_quiet));

        if !is_quiet {
            setup.client.read(usize::MAX)
        } else {
            setup.client.share_stamp(&mut setup.stage)
        }
        setup.client.send("INCR n");
        assert_eq!(setup.cut().replies(), ":2", "the leader knows that the request has not run");
    }
}

#[test]
fn a_pipeline_that_never_empties_accepts_shared_stamps() {
    let mut setup = Setup::new(&[]);
    setup.client.send("INCR n");
    for _ in 0..2 {
        setup.client.deliver(&mut setup.stage);
        setup.client.share_stamp(&mut setup.stage);
        setup.client.send("GET n");
        setup.client.read(usize::MAX);
    }
    assert_eq!(setup.cut().pass(2 * RECEIPT_KEPT_MS).replies(), r#":1; "1"; "1""#);
}

#[test]
fn all_receipts_together_have_a_limit() {
    let mut setup = Setup::on(Stage::new());
    setup.ask(&format!("SETRANGE k {} x", RECEIPT_BYTES_MAX - 100));
    for id in 2..600 {
        let mut client = AgentClient::new(id);
        client.send("GET k; INCR n");
        client.exchange(&mut setup.stage);
        assert!(setup.stage.engine.dataset.state.receipts.bytes() <= crate::base::limits::RECEIPTS_BYTES_MAX);
    }
    assert!(setup.stage.engine.dataset.state.receipts.horizon() > 0);
}

#[test]
fn a_late_request_gets_its_receipt_or_an_error_and_does_not_run() {
    let mut setup = Setup::new(&[]);
    setup.lose("INCR k").client.now.0 += 3000;
    assert_eq!(setup.replies(), ":1");
    setup.client.send("INCR k");
    setup.cut().client.now.0 += 3000;
    assert!(setup.replies().starts_with("-READONLY"));
    setup.stage.play("A: GET k\nA= \"1\"");
}

#[test]
fn clients_cannot_use_or_see_the_requests_of_the_agent() {
    let mut setup = Setup::new(&["--slowlog-log-slower-than", "0"]);
    setup.stage.play("M: MONITOR\nM= +OK\nA: AGENT BYE\nA~ -ERR only\nA: AGENT\nA~ -ERR only");
    assert!(setup.lose("AGENT BYE").replies().starts_with("-ERR unknown command 'agent'"));
    setup.stage.play("M! nothing");
    assert!(!setup.ask("SLOWLOG GET").contains("AGENT"));
}

#[test]
fn a_stranger_does_not_learn_the_members() {
    let mut setup = Setup::new(&["--requirepass", "secret"]);
    setup.stage.engine.local.links.describe_cluster_with(|| Some((7, vec![("node".to_owned(), 1)])));
    let mut stranger = AgentLink::open(&mut setup.stage);
    stranger.to_server.extend(b"AGENT LEADER\r\n");
    stranger.serve(&mut setup.stage);
    assert!(!stranger.to_agent.is_empty() && !stranger.to_agent.escape_ascii().to_string().contains("node"));
    setup.ask("PING");
    assert_eq!(setup.client.relay.report.members, None);
    setup.ask("AUTH secret");
    assert_eq!(setup.client.relay.report.members, Some(vec![("node".to_owned(), 1)]));
}
