//! A link leaves a node that stops, or its agent stops.

use super::Setup;
use crate::agent_protocol::control::Control;
use crate::agent_protocol::frame::CloseReason;
use crate::execution::planned_failover::timeline::{DRAIN_AGENT_DELAY_MS, DRAIN_REST_MS, HANDOVER_MS_MAX};
use crate::storage::journal::Memory;
use crate::testing::transcript::{AgentClient, AgentLink, Stage, config_of};

impl Setup {
    /// Only a cluster has another node to which a link can move.
    fn of_leader() -> Self {
        let mut stage = Stage::with_journal(config_of(&[]), Box::new(Memory::keeping()));
        stage.lead_cluster();
        Self::on(stage)
    }

    /// The node that forwards the link stops, and the agent reads the rest.
    fn stop_node(&mut self) -> &mut Self {
        let engine = &mut self.stage.engine;
        let links = engine.open_sessions().into_iter().filter(|session| session.is_link());
        engine.drain(links.map(|session| (session, false)), engine.dataset.now);
        self.client.deliver(&mut self.stage);
        self.client.read(usize::MAX);
        assert!(self.client.link.is_none());
        self
    }

    /// The step of the drain `ms` after the first one.
    fn stop_agent(&mut self, ms: i64) -> &mut Self {
        self.stage.advance(ms as _);
        self.client.relay.drain(self.client.now);
        let mut control = AgentLink::open(&mut self.stage);
        Control::Drain(ms as u32, &self.client.relay.id.0).write(&mut control.to_server);
        control.serve(&mut self.stage);
        self
    }
}

#[test]
fn messages_and_replies_between_two_links_arrive() {
    let mut setup = Setup::of_leader();
    let id = setup.ask("CLIENT ID");
    setup.ask("HELLO 3; SUBSCRIBE news; BLPOP l 0; CLIENT ID");
    setup.stop_node().stage.play("A: PUBLISH news m\nA= :1\nA: RPUSH l a b");
    assert_eq!(setup.replies(), format!(r#">["message", "news", "m"]; ["l", "a"]; {id}"#));
}

#[test]
fn a_transaction_moves_with_its_watches() {
    let mut setup = Setup::of_leader();
    setup.ask("WATCH k");
    assert_eq!(setup.stop_node().ask("MULTI; INCR k"), "+OK; +QUEUED");
    assert_eq!(setup.stop_node().ask("EXEC"), "[:1]");
    assert!(setup.stage.engine.local.clients.watched_keys().next().is_none());
}

#[test]
fn a_change_between_two_links_breaks_a_watch_once() {
    let mut setup = Setup::of_leader();
    setup.ask("WATCH k other; MULTI");
    setup.stop_node().stage.play("A: INCR k\nA= :1");
    setup.replies();
    assert_eq!(setup.stop_node().ask("EXEC; MULTI; INCR k"), "*nil; +OK; +QUEUED");
    assert_eq!(setup.stop_node().ask("EXEC"), "[:2]");
    assert!(setup.stage.engine.local.clients.watched_keys().next().is_none());
}

#[test]
fn a_session_that_ends_between_two_links_loses_its_watches() {
    for is_killed in [false, true] {
        let mut setup = Setup::of_leader();
        setup.ask("WATCH k");
        setup.stop_node();
        if is_killed {
            setup.stage.play("A: CLIENT KILL TYPE normal\nA= :1");
        } else {
            setup.pass(HANDOVER_MS_MAX + 2000);
        }
        assert_eq!(setup.ask("MULTI; EXEC"), if is_killed { "" } else { "+OK; *nil" });
        assert!(setup.stage.engine.local.clients.watched_keys().next().is_none());
    }
}

#[test]
fn a_client_that_leaves_between_two_links_releases_its_session_lock() {
    let mut setup = Setup::of_leader();
    setup.ask("LOCK k a SESSION");
    let client = &mut setup.stop_node().client;
    client.relay.end(CloseReason::Client, client.now);
    setup.replies();
    setup.cut().stage.play("A: DBSIZE\nA= :0");
}

#[test]
fn a_session_that_was_given_up_is_restored_as_after_a_crash() {
    let mut setup = Setup::of_leader();
    setup.ask("SELECT 1; INCR k");
    assert_eq!(setup.stop_node().pass(HANDOVER_MS_MAX + 2000).ask("INCR k"), ":2");
    setup.ask("SUBSCRIBE news");
    setup.stop_node().pass(HANDOVER_MS_MAX + 2000).assert_closes(CloseReason::State);
}

#[test]
fn a_stopping_agent_refuses_an_anonymous_client_until_it_rests() {
    let mut setup = Setup::new(&[]);
    setup.ask("LOCK k a SESSION; BLPOP l 0");
    assert_eq!(setup.stop_agent(0).ask("INCR n").matches("-LOADING").count(), 2);
    assert!(setup.stop_agent(DRAIN_REST_MS).ask("INCR n").starts_with("-LOADING The agent stops"));
    setup.assert_closes(CloseReason::Stop);
    setup.stage.play("A: KEYS *\nA= [\"k\"]");
}

#[test]
fn a_stopping_agent_closes_a_named_client_after_its_transaction() {
    let mut setup = Setup::new(&[]);
    setup.ask("CLIENT SETINFO lib-name l; MULTI");
    assert_eq!(setup.stop_agent(0).ask("INCR n"), "+QUEUED");
    assert_eq!(setup.ask("EXEC"), "[:1]");
    setup.assert_closes(CloseReason::Stop);
}

#[test]
fn writes_through_the_next_agent_wait_while_a_subscriber_is_replaced() {
    let mut setup = Setup::new(&[]);
    setup.ask("SUBSCRIBE c");
    setup.stop_agent(0).stop_agent(DRAIN_REST_MS).assert_closes(CloseReason::Stop);
    setup.client = AgentClient::new(2);
    assert_eq!(setup.ask("INCR n"), "");
    setup.stage.play(&format!("Direct: INCR n\nDirect= :1\nadvance {DRAIN_AGENT_DELAY_MS}"));
    assert_eq!(setup.replies(), ":2");
}
