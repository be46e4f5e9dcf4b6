//! A follower whose engine is slow.

use super::*;
use crate::base::time::Millis;
use crate::storage::journal::{Effects, push_record};

fn with_committed_entries(count: u64) -> NodeState {
    let (node, mut body) = (NodeState::default(), Vec::new());
    push_record(&mut body, &Entry { at: Millis(1), effects: Effects::default() });
    (1..=count).for_each(|index| node.commit(RaftEntry { term: 1, index, body: body.clone().into() }, index));
    node.set_durable(count);
    node
}

#[test]
fn slow_follower_applies_entries_in_several_calls() {
    let (node, mut calls) = (with_committed_entries(100), 0);
    let mut applied = Vec::new();
    let mut apply = |position: Position, _| {
        node.set_peers(std::iter::empty());
        applied.push(position.index);
        Ok(())
    };
    while node.is_behind() {
        node.take_committed(&mut apply).expect("valid records");
        calls += 1;
    }
    assert_eq!((calls, applied), (20, (1..=100).collect()));
}

#[test]
fn follower_is_far_behind_while_hundreds_of_megabytes_wait() {
    let (node, body) = (NodeState::default(), bytes::Bytes::from(vec![0; 1 << 20]));
    for index in 1..=257 {
        assert!(!node.is_far_behind(0));
        node.commit(RaftEntry { term: 1, index, body: body.clone() }, index);
        node.set_durable(index);
    }
    assert!(node.is_far_behind(0));
    node.state.lock().waiting.pop();
    assert!(!node.is_far_behind(0) && node.is_far_behind(1));
    node.limit_backlog(255 << 20);
    assert!(node.is_far_behind(0));
}

#[test]
fn node_cannot_lead_while_it_applies_a_slow_entry() {
    let node = with_committed_entries(1);
    let mut apply = |_, _| {
        assert!(node.is_behind() && node.has_applied_entries());
        (0..100).for_each(|_| node.set_peers(std::iter::empty()));
        assert!(!node.has_applied_entries());
        Ok(())
    };
    node.take_committed(&mut apply).expect("a valid record");
    assert!(!node.is_behind() && node.has_applied_entries());
}
