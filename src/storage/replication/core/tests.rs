//! One node, whose messages the test writes.

use super::*;

const STALLED_TICKS_MAX: u64 = 200;

#[test]
fn node_with_an_older_copy_of_its_log_stops() {
    let mut core = Core::new(RaftOptions::new(1, Members::voting([1, 2, 3]), 0), Saved::default());
    let mut heartbeat = Message { to: 1, from: 2, term: 5, commit: 7, ..Message::default() };
    heartbeat.set_msg_type(MessageType::MsgHeartbeat);
    let (_, bytes) = Outgoing(heartbeat).encode().expect("a type that is sent");
    assert!(matches!(core.receive(2, bytes.into(), false), Err(LostEntries)));
}

#[test]
fn leader_does_not_repair_a_log_that_lacks_confirmed_entries() {
    let mut core = leader();
    core.propose(Bytes::from_static(b"entry"));
    core.propose(Bytes::from_static(b"entry"));
    work(&mut core);
    for index in [2, 1] {
        let rejection = Message { term: 1, index, reject: true, ..Message::default() };
        receive(&mut core, MessageType::MsgAppendResponse, rejection);
        let sent = work(&mut core);
        assert!(sent.iter().flat_map(|message| &message.entries).all(|entry| entry.index > 1), "{sent:?}");
    }
}

#[test]
fn node_ignores_messages_that_no_node_can_have_sent() {
    let append = |log_term, entries: &[(u64, u64)]| {
        let entries: Vec<_> = entries.iter().map(|&(term, index)| Entry { term, index, ..Entry::default() }).collect();
        (MessageType::MsgAppend, Message { term: 3, index: 1, log_term, entries: entries.into(), ..Message::default() })
    };
    let mut core = Core::new(RaftOptions::new(1, Members::voting([1, 2, 3]), 0), Saved::default());
    let (kind, first) = append(0, &[(2, 1)]);
    receive(&mut core, kind, Message { index: 0, ..first });
    work(&mut core);

    let impossible = [
        append(2, &[(3, 1)]),
        append(2, &[(3, 3)]),
        append(2, &[(1, 2)]),
        append(2, &[(4, 2)]),
        append(2, &[(3, 2), (2, 3)]),
        (MessageType::MsgSnapshot, Message { term: 3, log_term: 4, index: 9, ..Message::default() }),
        (MessageType::MsgTransferLeader, Message { term: 3, ..Message::default() }),
    ];
    for (kind, message) in impossible {
        assert_eq!(receive(&mut core, kind, message.clone()), None, "{message:?}");
        assert!(work(&mut core).is_empty() && core.status().last == 1, "{message:?}");
    }

    let (kind, possible) = append(2, &[(2, 2), (3, 3)]);
    receive(&mut core, kind, possible);
    assert_eq!(core.status().last, 3);
}

fn receive(core: &mut Core, kind: MessageType, message: Message) -> Option<SnapshotMessage> {
    let mut message = Message { to: 1, from: 2, ..message };
    message.set_msg_type(kind);
    let (_, bytes) = Outgoing(message).encode().expect("a type that is sent");
    core.receive(2, bytes.into(), false).expect("a sound log")
}

/// Does all work at once, and returns the messages.
fn work(core: &mut Core) -> Vec<Message> {
    let mut messages = Vec::new();
    while let Some(work) = core.poll() {
        core.persisted(work.number);
        messages.extend(work.messages.into_iter().chain(work.messages_when_durable).map(|message| message.0));
    }
    messages
}

fn first_leader() -> Core {
    Core::new(
        RaftOptions { is_first_leader: true, ..RaftOptions::new(1, Members::voting([1, 2, 3]), 0) },
        Saved::default(),
    )
}

/// Node 1 after node 2 has elected it, and has stored its first entry. Node 3 does not answer.
fn leader() -> Core {
    let mut core = first_leader();
    (0..50).for_each(|_| core.tick(false));
    for kind in [MessageType::MsgRequestPreVoteResponse, MessageType::MsgRequestVoteResponse] {
        receive(&mut core, kind, Message { term: 1, ..Message::default() });
        work(&mut core);
    }
    receive(&mut core, MessageType::MsgAppendResponse, Message { term: 1, index: 1, ..Message::default() });
    work(&mut core);
    assert!(core.status().accepts);
    core
}

/// Node 2 answers heartbeats during these ticks, but stores no entry. Returns the messages of the leader.
fn pass(core: &mut Core, ticks: u64) -> Vec<Message> {
    let tick = |_| {
        core.step_down_if_stalled(1, false);
        core.tick(false);
        receive(core, MessageType::MsgHeartbeatResponse, Message { term: 1, ..Message::default() });
        work(core)
    };
    (0..ticks).flat_map(tick).collect()
}

#[test]
fn silent_node_counts_as_full_only_while_a_majority_answers() {
    let mut core = leader();
    let little = Space { reserve_bytes: 7, total_bytes: 7 };
    core.space.extend([2, 3].map(|node| (node, (Space::UNLIMITED, core.ticks))));
    core.ticks += core.options.silent_ticks_max() + 1;
    assert_eq!(core.majority_space().reserve_bytes, u64::MAX);
    core.space.insert(2, (little, core.ticks));
    assert_eq!(core.majority_space().reserve_bytes, little.reserve_bytes);
}

#[test]
fn loading_node_does_not_stand_for_election() {
    let mut core = first_leader();
    (0..200).for_each(|_| core.tick(true));
    assert!(work(&mut core).is_empty());
    core.tick(false);
    assert!(!work(&mut core).is_empty());
}

#[test]
fn node_is_elected_although_a_vote_takes_longer_than_the_election_timeout() {
    const VOTE_TICKS: u32 = 200;
    let mut core = first_leader();
    let mut votes = Vec::new();
    for tick in 0..2000 {
        core.tick(false);
        while let Some(request) = work(&mut core).into_iter().find(|message| message.to == 2) {
            let answer = Message { term: request.term, ..Message::default() };
            match request.get_msg_type() {
                MessageType::MsgRequestPreVote => {
                    _ = receive(&mut core, MessageType::MsgRequestPreVoteResponse, answer)
                }
                MessageType::MsgRequestVote => votes.push((tick + VOTE_TICKS, answer)),
                _ => return assert!(core.status().leads),
            }
        }
        for (_, answer) in votes.extract_if(.., |(at, _)| *at == tick) {
            receive(&mut core, MessageType::MsgRequestVoteResponse, answer);
        }
    }
    panic!("no node leads");
}

#[test]
fn leader_steps_down_if_no_majority_stores_its_entry() {
    let mut core = leader();
    pass(&mut core, 2 * STALLED_TICKS_MAX);
    assert!(core.status().leads, "it has nothing to commit");
    core.propose(Bytes::from_static(b"entry"));
    pass(&mut core, 1);
    core.propose(vec![0; 10 * BYTES_PER_TICK as usize].into());
    core.step_down_if_stalled(STALLED_TICKS_MAX - 1, false);
    assert!(core.status().leads);
    pass(&mut core, 1);
    assert!(!core.status().leads, "the later entry adds no time");
    let line = "This node is a follower (term 1, no leader) after no quorum stored new entries in time";
    assert_eq!(core.take_events().pop(), Some(Event::SteppedDown(line.to_owned())));
}

#[test]
fn leader_does_not_repeat_a_long_probe_after_each_heartbeat() {
    let mut core = leader();
    core.propose(vec![0; 2 * MESSAGE_BYTES as usize].into());
    work(&mut core);
    core.node.report_unreachable(2);
    let long = |messages: Vec<Message>| messages.iter().filter(|it| it.to == 2 && !it.entries.is_empty()).count();
    assert_eq!(long(pass(&mut core, RESEND_TICKS)), 1);
    assert_eq!(long(pass(&mut core, RESEND_TICKS / 2)), 1, "the first one may be lost");
}

#[test]
fn leader_sends_one_entry_after_many_answers_of_a_node_that_has_hung() {
    let mut core = leader();
    (0..100).for_each(|_| _ = core.propose(Bytes::from_static(b"entry")));
    work(&mut core);
    core.node.report_unreachable(2);
    for _ in 0..100 {
        receive(&mut core, MessageType::MsgHeartbeatResponse, Message { term: 1, ..Message::default() });
    }
    assert_eq!(work(&mut core).iter().map(|message| message.entries.len()).sum::<usize>(), 1);
}

#[test]
fn heartbeats_cause_no_work_in_a_known_term() {
    let mut core = first_leader();
    receive(&mut core, MessageType::MsgHeartbeat, Message { term: 1, ..Message::default() });
    assert_eq!(work(&mut core).len(), 1);
    receive(&mut core, MessageType::MsgHeartbeat, Message { term: 1, ..Message::default() });
    assert_eq!(core.take_heartbeat_answers().len(), 1);
    assert!(core.poll().is_none());
}

#[test]
fn isolated_leader_logs_one_line() {
    let mut core = leader();
    core.take_events();
    for _ in 0..5000 {
        core.tick(false);
        work(&mut core);
    }
    let line = "This node is a follower (term 1, no leader) after this node lost its quorum";
    assert_eq!(core.take_events(), [Event::SteppedDown(line.to_owned())]);
}

#[test]
fn snapshots_and_late_entries_change_no_role() {
    let mut core = first_leader();
    let hear = |core: &mut Core, kind| receive(core, kind, Message { term: 1, ..Message::default() });
    hear(&mut core, MessageType::MsgHeartbeat);

    core.install_snapshot(HardState { term: 1, vote: 0, committed: 5 }, EntryId { term: 1, index: 5 }, None);
    core.tick(false);
    hear(&mut core, MessageType::MsgHeartbeat);

    core.note_ended(2);
    hear(&mut core, MessageType::MsgAppend);
    core.tick(false);

    let lines = [
        "This node is a follower (term 1, leader 0000000000000002) after this node started",
        "This node is a follower (term 1, no leader) after the connection to the leader closed",
    ];
    assert_eq!(core.take_events(), lines.map(|line| Event::RoleChanged(line.to_owned())));
}
