//! The waiters of a fair lock for which nobody listens.

use super::wakeups::start;
use crate::config::Config;
use crate::storage::journal::{Flaky, Memory};
use crate::testing::transcript::{Scratch, Stage};

const QUEUE: &str = "redisson_lock_queue:{k}";

fn owner(thread: u32) -> String {
    format!("5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:{thread}")
}

/// The fair lock `k`. Each thread has a connection for its subscription, which is named like it.
struct FairLock(Stage);

impl FairLock {
    /// Thread 0 holds the lock, and these threads wait and listen.
    fn with_waiters(stage: Stage, threads: &[u32]) -> Self {
        let mut lock = Self(stage);
        lock.0.play(&format!("A: HSET k {} 1\nA= :1", owner(0)));
        for &thread in threads {
            lock.join(thread);
            lock.listen(thread);
            assert!(!lock.is_woken(thread));
        }
        lock
    }

    fn join(&mut self, thread: u32) {
        let owner = owner(thread);
        self.0
            .play(&format!("A: RPUSH {QUEUE} {owner}\nA~ :\nA: ZADD redisson_lock_timeout:{{k}} 9e15 {owner}\nA= :1"));
        self.0.play(&format!("A: ZADD redisson_lock_alive:{{k}} 9e15 {owner}\nA= :1"));
    }

    fn listen(&mut self, thread: u32) {
        let channel = format!("redisson_lock__channel:{{k}}:{}", owner(thread));
        self.0.play(&format!("T{thread}: SUBSCRIBE {channel}\nT{thread}~ [\"subscribe"));
    }

    fn disconnect(&mut self, thread: u32) {
        self.0.close(&format!("T{thread}"));
    }

    fn release(&mut self) {
        self.0.play("A: DEL k\nA= :1");
    }

    fn is_woken(&mut self, thread: u32) -> bool {
        std::iter::from_fn(|| self.0.next_reply(&format!("T{thread}"))).count() > 0
    }

    fn wait(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.0.advance(1000);
            self.0.engine.tick();
        }
    }

    #[track_caller]
    fn assert_queue(&mut self, threads: &[u32]) {
        let owners: Vec<_> = threads.iter().map(|thread| format!("\"{}\"", owner(*thread))).collect();
        self.0.play(&format!("A: LRANGE {QUEUE} 0 -1\nA= [{}]", owners.join(", ")));
        for set in ["redisson_lock_timeout", "redisson_lock_alive"] {
            self.0.play(&format!("A: ZCARD {set}:{{k}}\nA= :{}", threads.len()));
        }
    }
}

#[test]
fn free_lock_passes_all_dead_waiters_and_wakes_the_first_living_one() {
    let stage = Stage::with_journal(Config::default(), Box::new(Memory::keeping()));
    let mut lock = FairLock::with_waiters(stage, &[1, 2, 3, 4, 5]);
    [1, 2, 4].into_iter().for_each(|thread| lock.disconnect(thread));
    lock.release();
    lock.wait(5);
    lock.assert_queue(&[1, 2, 3, 4, 5]);
    assert!(!lock.is_woken(3));

    lock.wait(1);
    lock.assert_queue(&[3, 5]);
    assert_eq!([3, 5].map(|thread| lock.is_woken(thread)), [true, false]);
    lock.0.assert_replays();
}

#[test]
fn waiters_stay_while_the_lock_is_held_but_their_time_counts() {
    let mut lock = FairLock::with_waiters(Stage::new(), &[1]);
    lock.disconnect(1);
    lock.wait(60);
    lock.assert_queue(&[1]);

    lock.release();
    lock.wait(1);
    lock.assert_queue(&[]);
}

#[test]
fn each_waiter_has_its_own_time_to_subscribe() {
    let mut lock = FairLock::with_waiters(Stage::new(), &[1]);
    lock.disconnect(1);
    lock.release();
    lock.wait(4);
    lock.join(2);
    lock.wait(2);
    lock.assert_queue(&[2]);
}

#[test]
fn short_subscription_restarts_the_time() {
    let mut lock = FairLock::with_waiters(Stage::new(), &[1]);
    lock.disconnect(1);
    lock.release();
    lock.wait(4);
    lock.listen(1);
    lock.disconnect(1);
    lock.wait(5);
    lock.assert_queue(&[1]);
}

#[test]
fn time_begins_again_after_a_break() {
    let breaks: [fn(&mut FairLock); 3] = [
        |lock| lock.0.clock.advance_us(3_000_000),
        |lock| lock.0.play("A: CLIENT PAUSE 1500 WRITE\nA= +OK"),
        |lock| lock.0.lead_cluster(),
    ];
    for interrupt in breaks {
        let mut lock = FairLock::with_waiters(Stage::new(), &[1]);
        lock.disconnect(1);
        lock.release();
        lock.wait(5);
        interrupt(&mut lock);
        lock.wait(5);
        lock.assert_queue(&[1]);
        lock.wait(1);
        lock.assert_queue(&[]);
    }
}

#[test]
fn time_does_not_count_while_replies_wait_for_the_journal() {
    let (stage, journal) = Stage::with_flaky_journal(Config::default());
    let (mut lock, owner) = (FairLock(stage), owner(1));
    lock.listen(2);
    lock.0.play(&format!("B: RPUSH {QUEUE} {owner}\nB: ZADD redisson_lock_timeout:{{k}} 9e15 {owner}"));
    lock.0.play(&format!("B: ZADD redisson_lock_alive:{{k}} 9e15 {owner}"));
    lock.wait(20);
    journal.commit_all();
    lock.assert_queue(&[1]);
}

#[test]
fn removed_waiter_that_comes_back_is_woken_although_the_lock_is_held() {
    for others in [&[][..], &[2]] {
        let mut lock = FairLock::with_waiters(Stage::new(), &[&[1], others].concat());
        lock.disconnect(1);
        lock.release();
        lock.wait(6);
        lock.assert_queue(others);

        lock.0.play(&format!("A: HSET k {} 1\nA= :1", owner(3)));
        lock.listen(1);
        assert!(lock.is_woken(1));
    }
}

#[test]
fn next_waiter_is_woken_at_once_if_the_first_one_gives_up_after_its_message() {
    let mut lock = FairLock::with_waiters(Stage::new(), &[1, 2, 3, 4]);
    let give_up = |lock: &mut FairLock, thread| lock.0.play(&format!("A: LREM {QUEUE} 0 {}\nA= :1", owner(thread)));
    give_up(&mut lock, 1);
    assert!(!lock.is_woken(2), "the lock is held");

    lock.release();
    assert_eq!([2, 3, 4].map(|thread| lock.is_woken(thread)), [true, false, false]);
    give_up(&mut lock, 2);
    assert_eq!([2, 3, 4].map(|thread| lock.is_woken(thread)), [false, true, false]);
}

#[test]
fn script_that_changes_the_queue_causes_no_message_if_it_takes_the_lock_or_has_its_own() {
    let channel = format!("redisson_lock__channel:{{k}}:{}", owner(2));
    for (then, messages) in [("hset', 'k', 'me', '1".to_owned(), 0), (format!("publish', '{channel}', '0"), 1)] {
        let mut lock = FairLock::with_waiters(Stage::new(), &[1, 2]);
        lock.release();
        lock.0.play(&format!("A: EVAL \"redis.call('lpop', '{QUEUE}') redis.call('{then}')\" 0\nA= nil"));
        assert_eq!(std::iter::from_fn(|| lock.0.next_reply("T2")).count(), messages);
    }
}

/// A server that has crashed and started again with these threads in the queue of the free lock.
struct Restarted {
    lock: FairLock,
    journal: Flaky,
    _dir: Scratch,
}

impl Restarted {
    fn with_waiters(threads: &[u32]) -> Self {
        let (journal, dir) = (Flaky::new(), Scratch::new());
        let mut stage = start(&journal, &dir);
        threads.iter().for_each(|thread| stage.play(&format!("A: RPUSH {QUEUE} {}", owner(*thread))));
        journal.commit_all();
        drop(stage);
        Self { lock: FairLock(start(&journal, &dir)), journal, _dir: dir }
    }

    fn queue_len_after(&mut self, seconds: u32) -> Option<String> {
        for _ in 0..seconds {
            self.journal.commit_all();
            self.lock.wait(1);
        }
        self.lock.0.play(&format!("Q: LLEN {QUEUE}"));
        self.journal.commit_all();
        self.lock.0.next_reply("Q")
    }
}

#[test]
fn waiters_that_have_died_with_the_server_go_although_nobody_subscribes() {
    let mut server = Restarted::with_waiters(&[1, 2]);
    assert_eq!(server.queue_len_after(5).as_deref(), Some(":2"));
    assert_eq!(server.queue_len_after(1).as_deref(), Some(":0"));
}

#[test]
fn inherited_queue_stays_if_a_waiter_listens_under_another_name() {
    for name in ["redisson_lock__channel:{shop:k}", "shop:channel"] {
        let mut server = Restarted::with_waiters(&[1, 2]);
        server.lock.0.play(&format!("T: SUBSCRIBE {name}:{}", owner(2)));
        assert_eq!(server.queue_len_after(20).as_deref(), Some(":2"));
    }
}

#[test]
fn name_of_an_inherited_queue_proves_nothing_about_later_waiters() {
    let mut server = Restarted::with_waiters(&[1]);
    server.queue_len_after(1);
    server.lock.0.play(&format!("A: RPUSH {QUEUE} {}", owner(2)));
    assert_eq!(server.queue_len_after(20).as_deref(), Some(":1"));
}

#[test]
fn queue_under_another_name_stays_as_it_is() {
    let mut lock = FairLock(Stage::new());
    lock.join(1);
    lock.0.play(&format!("T: SUBSCRIBE redisson_lock__channel:{{shop:k}}:{}\nT~ [", owner(1)));
    lock.wait(20);
    lock.assert_queue(&[1]);
}

#[test]
fn lock_is_found_in_any_database() {
    let mut stage = Stage::new();
    stage.play("A: SELECT 3\nA= +OK");
    let mut lock = FairLock(stage);
    lock.join(1);
    lock.listen(1);
    lock.disconnect(1);
    lock.wait(6);
    lock.assert_queue(&[]);
}
