//! The parsers of the agent's protocol, with the bytes of real links as samples.

use super::Target;
use crate::agent_protocol::control::Control;
use crate::agent_protocol::frame::CloseReason;
use crate::agent_protocol::relay::Phase;
use crate::config::Config;
use crate::database::effect::Effect;
use crate::database::keyspace::Receipts;
use crate::storage::journal::Memory;
use crate::testing::transcript::{AgentClient, AgentLink, Stage};

const ANSWERED: &str = "HELLO 3 AUTH default x; LOCK k a SESSION; SUBSCRIBE holdfast_queue:a; MULTI";
const LOST: &str = "INCR n; EXEC; XREAD BLOCK 9 STREAMS s $";

/// A server, and a client whose link has failed.
fn after_a_fault() -> (Stage, AgentClient) {
    let (mut stage, mut client) =
        (Stage::with_journal(Config::default(), Box::new(Memory::keeping())), AgentClient::new(1));
    stage.engine.describe_cluster_to_agents(|| Some((1, vec![("node".to_owned(), 6379)])));
    client.send(ANSWERED);
    client.exchange(&mut stage);
    client.send(LOST);
    client.deliver(&mut stage);
    client.cut();
    (stage, client)
}

/// What the agent and the server send on the next link.
fn record(stage: &mut Stage, client: &mut AgentClient) -> (Vec<u8>, Vec<u8>) {
    let (mut requests, mut frames) = (Vec::new(), Vec::new());
    client.connect(stage);
    for _ in 0..2 {
        requests.extend_from_slice(&client.relay.to_link);
        client.deliver(stage);
        frames.extend_from_slice(&client.link.as_ref().expect("it is open").to_agent);
        client.read(usize::MAX);
    }
    (requests, frames)
}

pub(super) fn agent_requests() -> Target {
    let (mut stage, mut client) = after_a_fault();
    let (requests, _) = record(&mut stage, &mut client);
    let mut drain = Vec::new();
    Control::Drain(500, &client.relay.id.0).write(&mut drain);
    Target::new(vec![requests, drain, b"AGENT LEADER\r\nAGENT BYE\r\n".to_vec()], move |input| {
        let mut link = AgentLink::open(&mut stage);
        link.to_server = input.to_vec();
        link.serve(&mut stage);
        let is_accepted = !link.is_closed() && link.to_server.is_empty();
        link.close(&mut stage);
        stage.engine.take_ready();
        // Each link that has held the lock leaves a session.
        stage.advance(10);
        is_accepted
    })
}

pub(super) fn agent_frames() -> Target {
    let new_client = || {
        let mut client = AgentClient::new(2);
        client.send(&format!("{ANSWERED}; {LOST}"));
        client
    };
    let (_, frames) = record(&mut after_a_fault().0, &mut new_client());
    Target::new(vec![frames, b"-ERR unknown command 'AGENT'\r\n".to_vec()], move |input| {
        let AgentClient { mut relay, now, .. } = new_client();
        relay.link_opened();
        input.chunks(50).for_each(|part| relay.receive_from_link(part, now));
        let is_accepted = matches!(relay.phase(), Phase::Serving | Phase::Closed(CloseReason::Server));
        relay.link_lost(now);
        if relay.phase() == Phase::Detached {
            relay.link_opened();
            relay.receive_from_client(input, now);
            relay.receive_from_link(input, now);
        }
        is_accepted
    })
}

pub(super) fn receipts() -> Target {
    const HEAD_BYTES: usize = 40;
    fn apply(receipts: &mut Receipts, words: &[&[u8]]) -> bool {
        match Effect::parse(0, words) {
            Ok(Effect::Receipt { id, confirmed, replies, stamp }) => receipts.store(id, confirmed, replies, stamp),
            Ok(Effect::ForgetReceipts { history, count, horizon }) => receipts.restore(history, count, horizon),
            _ => return false,
        }
        true
    }

    let mut samples = Vec::new();
    let mut keep = |words: &[&[u8]]| samples.push(words[1..].concat());
    after_a_fault().0.engine.state().receipts.log_all(|effect| effect.write(&mut keep));
    Target::new(samples.clone(), move |input| {
        let (mut receipts, mut copy) = (Receipts::default(), Receipts::default());
        let is_accepted =
            samples.iter().map(Vec::as_slice).chain([input]).all(|bytes| match bytes.split_at_checked(HEAD_BYTES) {
                Some((head, frames)) => apply(&mut receipts, &[b"RECEIPT", head, frames]),
                None => apply(&mut receipts, &[b"FORGET-RECEIPTS", bytes]),
            });
        receipts.log_all(|effect| effect.write(&mut |words| assert!(apply(&mut copy, words))));
        is_accepted
    })
}
