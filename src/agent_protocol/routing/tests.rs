//! Answers and silences of nodes, and where the links go.

use super::*;

fn answer(term: u64, is_forwarded: bool) -> Result<LeaderInfo, Refusal> {
    Ok(LeaderInfo { cluster: 1, term, run: term, is_forwarded, ..LeaderInfo::default() })
}

/// Node 0 leads, and all three were asked again at the time 1000.
fn asked_cluster() -> Routing {
    let mut routing = Routing::new(3, 10_000);
    (0..3).rev().for_each(|key| routing.answered(key, answer(1, key != 0), Millis(0)));
    (0..3).for_each(|key| routing.asked(key, Millis(1000)));
    assert_eq!(routing.best(), Some(0));
    routing
}

#[test]
fn a_slow_command_moves_no_link() {
    let mut routing = asked_cluster();
    routing.answered(1, answer(1, true), Millis(5000));
    assert_eq!((routing.best(), routing.abandoned().count()), (Some(0), 0));
}

#[test]
fn a_leader_that_only_other_nodes_reach_is_used_through_them() {
    let mut routing = asked_cluster();
    (1..3).for_each(|key| routing.answered(key, answer(1, true), Millis(1001)));
    routing.answered(1, answer(1, true), Millis(1001 + AGENT_SILENCE_MS));
    assert_eq!((routing.best(), routing.abandoned().collect()), (Some(2), vec![(0, Millis(1000))]));
    routing.answered(0, answer(1, false), Millis(3000));
    assert_eq!((routing.best(), routing.abandoned().count()), (Some(0), 0));
}

#[test]
fn a_leader_on_a_busy_link_keeps_its_links_until_it_sends_nothing() {
    let mut routing = asked_cluster();
    for (at, bytes, abandoned) in [(1001, 10, 0), (1500, 20, 0), (2000, 30, 0), (2500, 30, 1)] {
        routing.received(0, bytes);
        (1..3).for_each(|key| routing.answered(key, answer(1, true), Millis(at)));
        assert_eq!(routing.abandoned().count(), abandoned, "at {at}");
    }
}

#[test]
fn a_frozen_leader_is_left_at_the_first_answer_of_its_successor_and_its_late_answer_is_ignored() {
    let mut routing = asked_cluster();
    routing.answered(1, answer(2, false), Millis(1500));
    assert_eq!((routing.best(), routing.abandoned().collect()), (Some(1), vec![(0, Millis(1000))]));
    routing.answered(0, answer(1, false), Millis(1600));
    assert_eq!(routing.best(), Some(1));
}

#[test]
fn all_links_end_after_a_long_silence() {
    let mut routing = asked_cluster();
    routing.asked(0, Millis(11_000));
    assert_eq!((routing.best(), routing.abandoned().count()), (None, 3));
}

#[test]
fn a_leader_that_stalls_between_two_answers_keeps_its_links() {
    let mut routing = asked_cluster();
    routing.answered(1, answer(1, true), Millis(1001));
    routing.asked(1, Millis(1100));
    (1..3).for_each(|key| routing.answered(key, answer(1, true), Millis(1700)));
    assert_eq!((routing.best(), routing.abandoned().count()), (Some(0), 0));
}

#[test]
fn a_leader_that_has_resigned_gets_no_link_and_has_time_to_end_its_own() {
    let mut routing = asked_cluster();
    routing.resigned(routing.leader().expect("it has answered"), Millis(1400));
    assert_eq!((routing.best(), routing.is_served(Millis(0))), (None, true));
    routing.answered(1, answer(2, false).map(|it| LeaderInfo { awaits_links: true, ..it }), Millis(1500));
    assert_eq!((routing.best(), routing.abandoned().count()), (Some(1), 0));
    routing.asked(1, Millis(1500 + LAST_FRAMES_MS));
    assert_eq!(routing.abandoned().collect::<Vec<_>>(), [(0, Millis(1000))]);
}

#[test]
fn a_slow_link_raises_the_patience_and_one_slow_answer_does_not() {
    let mut routing = asked_cluster();
    for (start, is_in_doubt) in [(1000, true), (3000, true), (5000, false)] {
        (0..3).for_each(|key| routing.asked(key, Millis(start)));
        assert_eq!(routing.is_in_doubt(Millis(start + 450)), is_in_doubt);
        (0..3).for_each(|key| routing.answered(key, answer(1, key != 0), Millis(start + 450)));
    }
}

fn single(run: u64) -> LeaderInfo {
    LeaderInfo { run, ..LeaderInfo::default() }
}

#[test]
fn the_survey_refuses_separate_servers_and_accepts_two_names_of_one() {
    for (run, best, separate) in [(1, Some(1), None), (2, None, Some([0, 1]))] {
        let mut routing = Routing::new(2, 10_000);
        routing.failed(1, Millis(0));
        routing.answered(0, Ok(single(1)), Millis(10));
        assert_eq!(routing.best(), None);
        routing.answered(1, Ok(single(run)), Millis(50));
        assert_eq!((routing.best(), routing.separate()), (best, separate));
    }
}

#[test]
fn a_separate_server_that_comes_later_is_never_used() {
    let mut routing = Routing::new(2, 10_000);
    [0, SINGLE_SURVEY_MS].into_iter().for_each(|at| routing.answered(0, Ok(single(1)), Millis(at)));
    assert_eq!(routing.best(), Some(0));
    routing.failed(0, Millis(2000));
    for answer in [Ok(single(2)), Err(Refusal::Busy)] {
        routing.answered(1, answer, Millis(3000));
        assert_eq!((routing.best(), routing.separate(), routing.is_foreign(1)), (None, None, true));
    }
}

#[test]
fn a_restarted_single_server_is_used() {
    let mut routing = Routing::new(1, 10_000);
    (1..3).for_each(|run| routing.answered(0, Ok(single(run)), Millis(0)));
    assert_eq!((routing.best(), routing.is_own(&single(1)), routing.is_own(&single(2))), (Some(0), false, true));
}

#[test]
fn reinstalled_machines_are_not_used_while_the_rest_of_the_cluster_is_down() {
    let mut routing = asked_cluster();
    routing.answered(0, answer(1, false), Millis(1001));
    (0..3).for_each(|key| routing.failed(key, Millis(2000)));
    for (key, answer) in [Ok(single(8)), Ok(single(9)), Err(Refusal::NotHoldfast)].into_iter().enumerate() {
        routing.answered(key, answer, Millis(3000));
        assert_eq!(routing.best(), None);
    }
}

#[test]
fn a_learned_member_keeps_the_agent_in_its_cluster_even_during_an_election() {
    let mut routing = Routing::new(1, 10_000);
    (0..2).for_each(|key| routing.answered(key, answer(1, key != 0), Millis(0)));
    routing.answered(1, Err(Refusal::Unavailable), Millis(1000));
    routing.answered(0, Ok(single(9)), Millis(1000));
    assert_eq!(routing.best(), None);
    routing.failed(1, Millis(2000));
    routing.answered(0, Ok(single(9)), Millis(2000));
    assert_eq!(routing.best(), Some(0));
}

#[test]
fn a_node_that_restarts_as_a_single_server_is_not_used_during_an_election() {
    let mut routing = asked_cluster();
    routing.answered(2, Ok(single(9)), Millis(1001));
    [1002, 2000].into_iter().for_each(|at| routing.answered(0, answer(1, false), Millis(at)));
    (0..2).for_each(|key| routing.failed(key, Millis(3000)));
    routing.answered(2, Ok(single(9)), Millis(3001));
    assert_eq!(routing.best(), None);
}

#[test]
fn a_restored_cluster_is_used() {
    let mut routing = asked_cluster();
    for key in [0, 1, 2, 0] {
        routing.answered(key, answer(1, key != 0).map(|it| LeaderInfo { cluster: 2, run: 9, ..it }), Millis(2000));
    }
    assert_eq!((routing.best(), routing.is_foreign(1)), (Some(0), false));
}
