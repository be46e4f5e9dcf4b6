//! Turns on a hot lock of Redisson.
//!
//! A thread is named by the letter of its process and a digit, as in `a1`, and has a connection of that name. The
//! subscriber of that process is `A`.

use crate::base::limits::{CONTENDERS_MAX, HOT_WAIT_MS, HOT_WAIT_PLACES, TURN_MS, TURN_ROUNDS_MAX, TURN_WASTE_RATIO};
use crate::config::Config;
use crate::lock::libraries::contention::{Attempt, Holder};
use crate::testing::transcript::{Stage, split};

const CHANNEL: &str = "redisson_lock__channel:{k}";
const TAKE: &str = "if redis.call('exists', KEYS[1]) == 1 then return 1 end \
                    redis.call('hset', KEYS[1], ARGV[2], 1) redis.call('pexpire', KEYS[1], ARGV[1])";
const RENEW: &str = "return redis.call('pexpire', KEYS[1], ARGV[1])";
const RELEASE: &str = "redis.call('del', KEYS[1]) return redis.call(ARGV[1], KEYS[2], 0)";
const TAKEN: Option<&str> = Some("nil");
const REFUSED: Option<&str> = Some(":1");
const WAITS: Option<&str> = None;

struct Shop {
    stage: Stage,
    /// The number of keys of an attempt, and these keys.
    keys: &'static str,
    /// `S` for shard channels.
    prefix: &'static str,
}

pub(super) fn owner(thread: &str) -> String {
    format!("{}b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:{}", &thread[..1], &thread[1..])
}

impl Shop {
    fn on(stage: Stage) -> Self {
        Self { stage, keys: "1 k", prefix: "" }
    }

    /// `a0` holds a hot lock. `a1`, `b1`, `c1`, `a2`, `b2` and `c2` have waited long for it, in this order.
    fn heated(mut self) -> Self {
        self.attempt("c0", TAKEN);
        for subscriber in ["A", "B", "C"] {
            self.stage.play(&format!("{subscriber}: {}SUBSCRIBE {CHANNEL}\n{subscriber}~ [", self.prefix));
        }
        for thread in ["a0", "b0", "a1", "b1", "c1", "a2", "b2", "c2"] {
            self.begin_wait(thread);
        }
        self.stage.advance(HOT_WAIT_MS);
        assert_eq!(self.release(), "ABC", "nobody was refused after a long wait yet");
        self.attempt("a0", TAKEN);
        self.attempt("b0", REFUSED);
        self
    }

    fn hot() -> Self {
        Self::on(Stage::new()).heated()
    }

    fn attempt_on(&mut self, connection: &str, thread: &str, expected: Option<&str>) {
        self.stage.send(connection, split(&format!("EVAL \"{TAKE}\" {} 30000 {}", self.keys, owner(thread))));
        self.expect(connection, expected);
    }

    fn attempt(&mut self, thread: &str, expected: Option<&str>) {
        self.attempt_on(thread, thread, expected);
    }

    fn expect(&mut self, connection: &str, expected: Option<&str>) {
        assert_eq!(self.stage.next_reply(connection).as_deref(), expected, "{connection}");
    }

    fn begin_wait(&mut self, thread: &str) {
        self.attempt(thread, REFUSED);
        self.attempt(thread, REFUSED);
        self.stage.advance(1);
    }

    /// Returns the subscribers that have a message, once for each.
    fn woken(&mut self) -> String {
        let messages = |name: &str| name.repeat(std::iter::from_fn(|| self.stage.next_reply(name)).count());
        ["A", "B", "C"].map(messages).concat()
    }

    fn release(&mut self) -> String {
        self.stage.play(&format!("H: EVAL \"{RELEASE}\" 2 k {CHANNEL} {}PUBLISH", self.prefix));
        self.stage.next_reply("H");
        self.woken()
    }

    /// Releases the lock, which must wake only the process of `thread`. That thread takes it.
    fn hand_to(&mut self, thread: &str) {
        assert_eq!(self.release(), thread[..1].to_uppercase(), "the turn of {thread}");
        self.attempt(thread, TAKEN);
        self.stage.advance(1);
    }
}

#[test]
fn subscribers_of_plain_and_fenced_locks_take_turns() {
    for (keys, prefix) in [("1 k", ""), ("2 k redisson_lock_token:{k}", ""), ("1 k", "S")] {
        let mut shop = Shop { stage: Stage::new(), keys, prefix }.heated();
        ["a1", "b1", "c1", "a2"].iter().for_each(|thread| shop.hand_to(thread));
        shop.stage.play("H: INFO stats\nH~ .*lock_turns:4.*lock_turns_missed:0");
    }
}

#[test]
fn without_the_option_each_release_wakes_all() {
    let mut shop = Shop::on(Stage::with_options(&["--lock-turns", "no"])).heated();
    assert_eq!(shop.release(), "ABC");
    shop.attempt("b9", TAKEN);
}

#[test]
fn turn_goes_to_the_process_of_the_longest_wait() {
    let mut shop = Shop::hot();
    ["a3", "a4", "a5"].iter().for_each(|thread| shop.begin_wait(thread));
    ["a1", "b1", "c1"].iter().for_each(|thread| shop.hand_to(thread));
    shop.begin_wait("c3");
    shop.stage.advance(HOT_WAIT_MS);
    ["a2", "b2", "c2", "b0", "a3", "a4", "a5"].iter().for_each(|thread| shop.hand_to(thread));
}

#[test]
fn callers_that_have_given_up_gain_their_process_one_turn() {
    let mut shop = Shop::hot();
    ["a1", "b1", "c1"].iter().for_each(|thread| shop.hand_to(thread));
    ["a3", "a4"].iter().for_each(|thread| shop.begin_wait(thread));
    shop.stage.advance(HOT_WAIT_MS);
    // `a2` never comes.
    ["a3", "b2"].iter().for_each(|thread| shop.hand_to(thread));
}

#[test]
fn many_callers_that_have_given_up_gain_their_process_two_turns() {
    let mut shop = Shop::hot();
    ["a1", "b1", "c1", "a2", "b2", "c2", "b0"].iter().for_each(|thread| shop.hand_to(thread));
    (10..50).for_each(|nth| shop.begin_wait(&format!("a{nth}")));
    ["b3", "b4", "b5", "b6", "a3", "a4", "a5"].iter().for_each(|thread| shop.begin_wait(thread));
    shop.stage.advance(HOT_WAIT_MS);
    ["a3", "b3", "a4", "b4", "b5"].iter().for_each(|thread| shop.hand_to(thread));

    // A thread that has given up makes its next call.
    assert_eq!(shop.release(), "B");
    shop.attempt("a10", WAITS);
}

#[test]
fn process_is_passed_over_for_a_bounded_number_of_turns() {
    let mut shop = Shop::hot();
    ["a1", "b1", "c1", "a2", "b2", "c2", "b0"].iter().for_each(|thread| shop.hand_to(thread));
    shop.stage.play("C.close");
    (10..50).for_each(|nth| shop.begin_wait(&format!("a{nth}")));
    shop.begin_wait("b3");
    shop.stage.advance(HOT_WAIT_MS);

    (10..10 + 2 * TURN_ROUNDS_MAX).for_each(|nth| shop.hand_to(&format!("a{nth}")));
    shop.hand_to("b3");
}

#[test]
fn process_that_subscribes_again_for_each_call_is_passed_over_no_longer() {
    for connections in [&["C"][..], &["C1", "C2", "C3", "C4", "C5", "C6", "C7"]] {
        let mut shop = Shop::hot();
        ["a1", "b1", "c1", "a2", "b2", "c2", "b0"].iter().for_each(|thread| shop.hand_to(thread));
        shop.stage.play(&format!("B.close\nC: UNSUBSCRIBE {CHANNEL}\nC~ ["));
        (10..50).for_each(|nth| shop.begin_wait(&format!("a{nth}")));
        shop.stage.advance(HOT_WAIT_MS);

        // Each call of `c3` gives up after one release.
        let passed = (10..50).zip(connections.iter().cycle()).position(|(nth, connection)| {
            shop.stage.play(&format!("{connection}: SUBSCRIBE {CHANNEL}\n{connection}~ ["));
            shop.begin_wait("c3");
            if shop.release() != "A" {
                return true;
            }
            shop.attempt(&format!("a{nth}"), TAKEN);
            shop.stage.play(&format!("{connection}: UNSUBSCRIBE {CHANNEL}\n{connection}~ [\"unsubscribe"));
            false
        });
        // The turn of `b0` has counted too.
        assert_eq!(passed, Some(2 * TURN_ROUNDS_MAX as usize - 1));
    }
}

#[test]
fn caller_that_takes_the_message_of_another_costs_its_process_no_place() {
    let mut shop = Shop::hot();
    ["a1", "b1", "c1"].iter().for_each(|thread| shop.hand_to(thread));
    ["a3", "a4", "c3"].iter().for_each(|thread| shop.begin_wait(thread));
    shop.stage.advance(HOT_WAIT_MS);
    shop.begin_wait("a9");
    ["a9", "b2", "a2", "c2", "b0", "a3", "a4"].iter().for_each(|thread| shop.hand_to(thread));
}

#[test]
fn hanging_process_keeps_no_message_from_the_others_while_outsiders_take_the_lock() {
    let mut shop = Shop::hot();
    ["a1", "b1", "c1"].iter().for_each(|thread| shop.hand_to(thread));
    let woken = ["A", "B", "C"].map(|_| {
        let woken = shop.release();
        shop.attempt("d0", TAKEN);
        woken
    });
    assert_eq!(woken, ["A", "B", "C"]);
}

#[test]
fn lock_cools_down_when_two_woken_callers_have_not_waited_long() {
    let mut shop = Shop::hot();
    ["a3", "b3"].iter().for_each(|thread| shop.begin_wait(thread));
    ["a3", "b3"].iter().for_each(|thread| shop.hand_to(thread));
    assert_eq!(shop.release(), "ABC");
}

#[test]
fn crowd_gets_turns_before_anybody_has_waited_long() {
    for (behind, woken) in [(HOT_WAIT_PLACES - 1, "AB"), (HOT_WAIT_PLACES, "A")] {
        let mut shop = Shop::on(Stage::new());
        shop.attempt("c0", TAKEN);
        shop.stage.play(&format!("A: SUBSCRIBE {CHANNEL}\nA~ [\nB: SUBSCRIBE {CHANNEL}\nB~ [\nC: PING\nC~ +"));
        (0..=behind).for_each(|nth| shop.begin_wait(&format!("a{nth}")));
        shop.attempt("a0", REFUSED);
        assert_eq!(shop.release(), woken);
    }
}

#[test]
fn newcomer_waits_until_the_woken_caller_has_tried() {
    let mut shop = Shop::hot();
    assert_eq!(shop.release(), "A");
    shop.attempt("b9", WAITS);
    shop.stage.play("b9: PING\nb9! nothing\nH: EXISTS k\nH= :0");
    shop.attempt("a1", TAKEN);
    shop.expect("b9", REFUSED);
    shop.expect("b9", Some("+PONG"));
}

#[test]
fn only_an_attempt_for_that_lock_waits_and_never_in_a_transaction() {
    let mut shop = Shop::hot();
    assert_eq!(shop.release(), "A");
    let newcomer = owner("b9");
    shop.stage.play(&format!(
        r#"
        b9: EVAL "{RENEW}" 2 k other 30000 {newcomer} {newcomer}
        b9= :0
        b9: EVAL "{TAKE}" 1 other 30000 {newcomer}
        b9= nil
        b8: SELECT 1
        b8= +OK
        b8: EVAL "{TAKE}" 1 k 30000 {newcomer}
        b8= nil
        b9: MULTI
        b9= +OK
        b9: EVAL "{TAKE}" 1 k 30000 {newcomer}
        b9= +QUEUED
        b9: EXEC
        b9= [nil]
        "#
    ));
}

#[test]
fn attempt_never_waits_on_the_last_free_connection_of_its_process() {
    let mut shop = Shop::hot();
    assert_eq!(shop.release(), "A");
    shop.attempt_on("a0", "a7", WAITS);
    shop.attempt_on("a1", "a8", WAITS);
    shop.attempt_on("a2", "a9", TAKEN);
    shop.expect("a0", REFUSED);
}

/// The locks `k0`, `k1` and so on, for each of which `a1` has waited long.
struct HotLocks(Stage);

impl HotLocks {
    fn new(count: usize) -> Self {
        let mut locks = Self(Stage::new());
        for nth in 0..count {
            locks.attempt("c0", nth, "c0", TAKEN);
            locks.0.play(&format!("A: SUBSCRIBE redisson_lock__channel:{{k{nth}}}"));
            locks.attempt("a1", nth, "a1", REFUSED);
        }
        locks.0.advance(HOT_WAIT_MS);
        (0..count).for_each(|nth| locks.attempt("a1", nth, "a1", REFUSED));
        locks
    }

    fn attempt(&mut self, connection: &str, nth: usize, thread: &str, expected: Option<&str>) {
        self.0.send(connection, split(&format!("EVAL \"{TAKE}\" 1 k{nth} 30000 {}", owner(thread))));
        assert_eq!(self.0.next_reply(connection).as_deref(), expected, "{thread} on k{nth}");
    }

    fn release(&mut self, nth: usize) {
        self.0.play(&format!("H: EVAL \"{RELEASE}\" 2 k{nth} redisson_lock__channel:{{k{nth}}} PUBLISH\nH= :1"));
    }
}

#[test]
fn attempts_for_several_locks_leave_half_of_the_connections_of_their_process() {
    let mut locks = HotLocks::new(2);
    (0..6).for_each(|nth| locks.attempt(&format!("p{nth}"), 0, &format!("b{nth}"), REFUSED));
    (0..2).for_each(|nth| locks.release(nth));
    for (nth, expected) in [WAITS, WAITS, WAITS, TAKEN].into_iter().enumerate() {
        locks.attempt(&format!("p{nth}"), nth % 2, &format!("b1{nth}"), expected);
    }
}

#[test]
fn process_that_misses_its_turns_on_many_locks_gets_none_for_a_while() {
    let mut locks = HotLocks::new(21);
    for nth in 0..20 {
        locks.release(nth);
        locks.0.advance(TURN_MS);
    }
    locks.0.play("H: INFO stats\nH~ .*lock_turns:17.*lock_turns_missed:17\nadvance 1000");
    locks.release(20);
    locks.0.play("H: INFO stats\nH~ .*lock_turns:18");
}

#[test]
fn one_pause_of_a_process_counts_once_however_many_turns_it_misses() {
    let mut locks = HotLocks::new(31);
    (0..30).for_each(|nth| locks.release(nth));
    locks.0.advance(TURN_MS);
    locks.release(30);
    locks.0.play("H: INFO stats\nH~ .*lock_turns:31.*lock_turns_missed:30");
}

#[test]
fn attempt_waits_for_one_turn_at_most() {
    let mut shop = Shop::hot();
    assert_eq!(shop.release(), "A");
    shop.attempt("b9", WAITS);

    // The next turn begins before the thread of `b9` runs.
    let (take, release) = (format!("EVAL \"{TAKE}\" 1 k 30000 {}", owner("a1")), format!("EVAL \"{RELEASE}\" 2 k"));
    shop.stage.pipeline("a1", &[&take, &format!("{release} {CHANNEL} PUBLISH")]);
    assert_eq!(shop.woken(), "B");
    shop.stage.run_pending();
    shop.expect("b9", TAKEN);
}

#[test]
fn waiting_attempt_is_dropped_with_its_connection() {
    let mut shop = Shop::hot();
    assert_eq!(shop.release(), "A");
    shop.attempt("b9", WAITS);
    shop.stage.play(&format!("b9.close\nadvance {TURN_MS}\nH: EXISTS k\nH= :0"));
}

#[test]
fn missed_turn_is_announced_to_all_and_lets_newcomers_try() {
    let mut shop = Shop::hot();
    assert_eq!(shop.release(), "A");
    shop.attempt("b9", WAITS);
    shop.stage.advance(TURN_MS - 1);
    assert_eq!(shop.woken(), "");
    shop.expect("b9", WAITS);

    shop.stage.advance(1);
    assert_eq!(shop.woken(), "ABC");
    shop.stage.advance(TURN_MS - 1);
    shop.expect("b9", WAITS);

    shop.stage.advance(1);
    shop.expect("b9", TAKEN);
    shop.stage.play("H: INFO stats\nH~ .*lock_turns:1.*lock_turns_missed:1");
}

#[test]
fn waiting_attempt_loses_to_any_other_after_a_missed_turn() {
    for thread in ["c1", "c9"] {
        let mut shop = Shop::hot();
        assert_eq!(shop.release(), "A");
        shop.attempt("b9", WAITS);
        shop.stage.advance(TURN_MS);
        shop.attempt(thread, TAKEN);
        shop.expect("b9", REFUSED);
    }
}

#[test]
fn later_requests_of_a_thread_do_not_overtake_its_waiting_attempt() {
    let mut shop = Shop::hot();
    assert_eq!(shop.release(), "A");
    shop.attempt("b9", WAITS);

    // The names of these connections make the stage run them first.
    let (thread, other) = (owner("b9"), owner("b8"));
    shop.stage.play(&format!(
        r#"
        1: HEXISTS k {thread}
        2: EVAL "return redis.call('hlen', KEYS[1])" 2 k {CHANNEL} 0 30000 {thread}
        3: HEXISTS k {other}
        3= :0
        3: HEXISTS other {thread}
        3= :0
        advance {TURN_MS}
        1! nothing
        advance {TURN_MS}
        b9= nil
        1= :1
        2= :1
        "#
    ));
}

#[test]
fn later_request_of_a_thread_runs_although_its_attempt_was_dropped() {
    let mut shop = Shop::hot();
    assert_eq!(shop.release(), "A");
    shop.attempt("b9", WAITS);
    shop.stage.play(&format!("H: HEXISTS k {}\nb9.close\nadvance 300", owner("b9")));
    shop.stage.engine.tick();
    shop.stage.play("advance 0\nH= :0");
}

#[test]
fn turns_stop_for_a_while_after_three_were_missed() {
    let mut shop = Shop::hot();
    for (missing, thread) in [("A", "c1"), ("B", "c2"), ("C", "a1")] {
        assert!(shop.release().ends_with(missing));
        shop.stage.advance(TURN_MS);
        shop.woken();
        shop.attempt(thread, TAKEN);
        shop.attempt("b2", REFUSED);
    }
    assert_eq!(shop.release(), "ABC");
    shop.attempt("b9", TAKEN);
    shop.stage.play("H: INFO stats\nH~ .*lock_turns:3.*lock_turns_missed:3");

    shop.stage.advance(TURN_MS * TURN_WASTE_RATIO);
    shop.release();
    shop.stage.play("H: INFO stats\nH~ .*lock_turns:4");
}

#[test]
fn subscriber_of_another_database_gets_each_message_but_no_turn() {
    let mut shop = Shop::on(Stage::new());
    shop.stage.play("A: SELECT 1\nA= +OK\nA: SET k held\nA= +OK");
    let mut shop = shop.heated();
    for (woken, thread) in [("AB", "b1"), ("AC", "c1"), ("AB", "b2")] {
        assert_eq!(shop.release(), woken);
        shop.attempt(thread, TAKEN);
    }
}

#[test]
fn subscriber_that_keeps_missing_its_turns_costs_few_and_gets_each_message() {
    let mut shop = Shop::hot();
    let (mut missed, mut messages) = (0, 0);
    for round in 10..310 {
        ["b", "c"].iter().for_each(|process| shop.begin_wait(&format!("{process}{round}")));
        let mut woken = shop.release();
        messages += usize::from(woken.contains('A'));
        if woken == "A" {
            missed += 1;
            shop.stage.advance(TURN_MS);
            woken = shop.woken();
        }

        // The last of the woken processes wins, and `b2` keeps the lock hot.
        let process = woken[woken.len() - 1..].to_lowercase();
        shop.attempt(&format!("{process}{round}"), TAKEN);
        shop.stage.advance(TURN_MS * TURN_WASTE_RATIO);
        shop.attempt("b2", REFUSED);
    }
    assert!(messages > 270, "{messages} messages");
    assert!((5..=9).contains(&missed), "{missed} turns are missed");
}

#[test]
fn publish_counts_all_subscribers_and_patterns_get_each_message() {
    let mut shop = Shop::hot();
    shop.stage.play(&format!("P: PSUBSCRIBE redisson*\nP~ [\nH: EVAL \"{RELEASE}\" 2 k {CHANNEL} PUBLISH\nH= :4"));
    assert_eq!(shop.woken(), "A");
    shop.stage.play("P~ [\"pmessage\"");

    // So do all subscribers for a message that is no release.
    shop.attempt("a1", TAKEN);
    shop.stage.play(&format!("H: PUBLISH {CHANNEL} 0\nH= :4"));
    assert_eq!(shop.woken(), "ABC");
}

#[test]
fn chosen_message_leaves_before_the_commit() {
    let (stage, journal) = Stage::with_flaky_journal(Config::default());
    let mut shop = Shop::on(stage);
    let attempt = |shop: &mut Shop, thread: &str| {
        shop.stage.send(thread, split(&format!("EVAL \"{TAKE}\" 1 k 30000 {}", owner(thread))));
    };
    attempt(&mut shop, "a0");
    shop.stage.play(&format!("A: SUBSCRIBE {CHANNEL}\nB: SUBSCRIBE {CHANNEL}\nC: PING"));
    for _ in 0..3 {
        attempt(&mut shop, "a1");
        shop.stage.advance(HOT_WAIT_MS);
    }
    journal.commit_all();
    shop.woken();

    assert_eq!(shop.release(), "A");
    assert!(!shop.stage.engine.has_committed_all());
}

#[test]
fn new_subscriber_gets_no_message_until_the_turn_is_missed() {
    let mut shop = Shop::hot();
    assert_eq!(shop.release(), "A");
    shop.stage.play(&format!("N: SUBSCRIBE {CHANNEL}\nN~ [\"subscribe\nN! nothing\nadvance {TURN_MS}\nN~ [\"message"));
}

#[test]
fn turns_end_before_a_pause_a_handover_and_a_shutdown() {
    let stops: [fn(&mut Stage); 3] = [
        |stage| stage.play("H: CLIENT PAUSE 1000 WRITE\nH= +OK"),
        |stage| stage.engine.hold_requests(),
        |stage| _ = stage.engine.schedule_shutdown(true),
    ];
    for stop in stops {
        let mut shop = Shop::hot();
        assert_eq!(shop.release(), "A");
        stop(&mut shop.stage);
        assert_eq!(shop.woken(), "ABC");
    }
}

#[test]
fn turns_of_subscribers_alternate_with_grants_to_the_queue() {
    let mut shop = Shop::hot();
    assert_eq!(shop.release(), "A");
    shop.attempt("a1", TAKEN);
    shop.stage.play("Q: LOCK k q PX 60000 BLOCK 0\nR: LOCK k r PX 60000 BLOCK 0");
    shop.release();
    shop.stage.play("Q~ :\nQ: UNLOCK k q\nQ= :1\nR! nothing");
    assert_eq!(shop.woken(), "ABC");
    shop.attempt("b1", TAKEN);
    shop.release();
    shop.stage.play("R~ :");
}

#[test]
fn lock_without_a_wait_can_take_a_hot_lock() {
    let mut shop = Shop::hot();
    assert_eq!(shop.release(), "A");
    shop.attempt("b9", WAITS);
    shop.stage.play("Q: LOCK k q PX 60000\nQ~ :\nQ: UNLOCK k q\nQ= :1");
    shop.expect("b9", REFUSED);
    assert_eq!(shop.woken(), "ABC");
}

#[test]
fn lock_gets_no_turns_while_the_server_cannot_follow_all_of_its_callers() {
    let mut shop = Shop::hot();
    let local = &mut shop.stage.engine.local;
    for nth in 10..CONTENDERS_MAX + 10 {
        let owner = owner(&format!("a{nth}"));
        let argv: [&[u8]; 6] = [b"EVAL", TAKE.as_bytes(), b"1", b"k", b"30000", owner.as_bytes()];
        let attempt = Attempt::of(1, 0, &argv).expect("an attempt");
        local.waiters.locks_mut().attempted(
            attempt,
            [Holder::Other; 2],
            local.clients.pubsub(),
            shop.stage.clock.now(),
        );
    }
    assert_eq!(shop.release(), "ABC");
    shop.attempt("a1", TAKEN);

    // Callers that have tried only once are soon forgotten.
    shop.stage.advance(1001);
    shop.stage.engine.tick();
    shop.begin_wait("b9");
    shop.attempt("b1", REFUSED);
    assert_eq!(shop.release(), "A");
}
