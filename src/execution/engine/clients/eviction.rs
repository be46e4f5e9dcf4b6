//! `maxmemory-clients`: closes connections while all of them together use more memory than that.
//!
//! While there is a limit, [`SharedAtomics`](crate::execution::engine::SharedAtomics) holds the sum, and each
//! connection updates its part when it changes. The sum may be too high, because it includes replies that were sent
//! since. So when it reaches the limit, the engine measures all connections before it closes one.

use super::Clients;
use crate::execution::session::{Session, SessionFlags};
use crate::lock::native::sessions::SessionLocks;
use crate::protocol::request::ClientId;
use ahash::AHashMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Replies up to this size do not count for the client whose batch ends, because they are sent next.
const UNCOUNTED_REPLY_BYTES: usize = 16 * 1024;
/// For each connection, the sum must grow by this much before the next measurement. Otherwise each request would cause
/// one while the sum is near the limit.
const GROWTH_BYTES_PER_CONNECTION: i64 = 64;

impl Clients {
    /// Measures all connections. Returns those that the caller must close, so that all together are below
    /// `maxmemory-clients`. Connections with CLIENT NO-EVICT count, but stay open. They do not count against holders of
    /// session locks. `own` is the client whose batch ends.
    pub(in crate::execution::engine) fn choose_evicted(
        &mut self,
        own: Option<ClientId>,
        has_password: bool,
        locks: &SessionLocks,
    ) -> Vec<Arc<Session>> {
        let limit = self.atomics.client_limit_bytes.load(Ordering::Relaxed) as usize;
        let mut sizes: Vec<(usize, Arc<Session>)> = Vec::new();
        for session in self.open() {
            let mut bytes = session.account(&self.atomics.client_bytes);
            if own == Some(session.id) {
                bytes -= session.outbox.lock().len().min(UNCOUNTED_REPLY_BYTES).min(bytes);
            }
            sizes.push((bytes, session));
        }
        let mut total: usize = sizes.iter().map(|(bytes, _)| bytes).sum();
        let stays_open = SessionFlags::NO_EVICT | SessionFlags::SYNC_STREAM;
        let exempt = sizes.extract_if(.., |(_, session)| session.has(stays_open));
        let exempt_bytes: usize = exempt.map(|(bytes, _)| bytes).sum();
        let strangers = Self::old_strangers(&sizes, has_password);
        Self::sort_for_eviction(&mut sizes, &strangers, locks);
        let mut evicted = Vec::new();
        while let Some((bytes, session)) = sizes.pop() {
            // Closes more strangers than necessary, so that not each new one makes the engine measure all connections.
            let goal = if strangers.contains(&session.id) { limit - limit / 8 } else { limit };
            if total < goal {
                break;
            }
            if total - exempt_bytes < limit && locks.is_holder(session.id) {
                continue;
            }
            total -= bytes;
            tracing::info!(limited = true, "Evicting client {}, which takes {bytes} bytes", session.id);
            self.closed.evicted += 1;
            session.interrupt();
            evicted.push(session);
        }
        evicted
    }

    /// Discards the output of the evicted connections, and sets the sum at which the next measurement is due.
    pub(in crate::execution::engine) fn end_eviction(&self, evicted: &[Arc<Session>]) {
        let atomics = &self.atomics;
        for session in evicted {
            session.outbox.lock().drop_all();
            session.account(&atomics.client_bytes);
        }
        let bytes = atomics.client_bytes.load(Ordering::Relaxed);
        let limit_bytes = atomics.client_limit_bytes.load(Ordering::Relaxed) as i64;
        let mut growth_bytes = self.sessions.len() as i64 * GROWTH_BYTES_PER_CONNECTION;
        if (1..=bytes).contains(&limit_bytes) {
            // A connection that cannot be closed keeps the sum above the limit.
            growth_bytes = growth_bytes.max(limit_bytes / 8);
        }
        atomics.measurement_threshold_bytes.store(bytes + growth_bytes, Ordering::Relaxed);
    }

    /// Counts a reply to a blocked client, and returns whether clients must be evicted. With BLMOVE, one element can be
    /// the reply to thousands of clients. Measuring all connections for each of them would take quadratic time, so the
    /// replies may exceed the limit by one eighth.
    pub(in crate::execution::engine) fn count_late_reply(&mut self, session: &Session, bytes: usize) -> bool {
        if !self.atomics.limits_clients() || bytes <= UNCOUNTED_REPLY_BYTES {
            return false;
        }
        session.account(&self.atomics.client_bytes);
        self.unmeasured_reply_bytes += bytes;
        let is_due = self.unmeasured_reply_bytes as u64 > self.atomics.client_limit_bytes.load(Ordering::Relaxed) / 8;
        if is_due {
            self.unmeasured_reply_bytes = 0;
        }
        is_due
    }

    /// The clients that must still log in, except the newest ones, which may be about to do so.
    fn old_strangers(sizes: &[(usize, Arc<Session>)], has_password: bool) -> BTreeSet<ClientId> {
        const NEWEST: usize = 4;
        let strangers = sizes.iter().filter(|(_, session)| has_password && session.has(SessionFlags::NOT_LOGGED_IN));
        let ids: BTreeSet<_> = strangers.map(|(_, session)| session.id).collect();
        ids.into_iter().rev().skip(NEWEST).collect()
    }

    /// Sorts connections and their sizes so that the last one is to be closed first:
    /// 1. `strangers`, oldest first.
    /// 2. Large clients without session locks, largest first.
    /// 3. All others, beginning with the user whose clients among them take the most memory. So a user who opens
    ///    thousands of connections does not end the locks of others. Of each user, first the clients without session
    ///    locks, then the holders; both largest first.
    fn sort_for_eviction(sizes: &mut [(usize, Arc<Session>)], strangers: &BTreeSet<ClientId>, locks: &SessionLocks) {
        const LARGE_BYTES: usize = 16 * 1024;
        let is_holder = |session: &Session| locks.is_holder(session.id);
        let is_small_or_holder = |bytes: usize, session: &Session| bytes < LARGE_BYTES || is_holder(session);
        let user = |session: &Session| session.info.lock().user.clone();
        let mut user_bytes: AHashMap<_, usize> = AHashMap::new();
        let others = sizes.iter().filter(|(_, session)| !strangers.contains(&session.id));
        for (bytes, session) in others.filter(|(bytes, session)| is_small_or_holder(*bytes, session)) {
            *user_bytes.entry(user(session)).or_default() += bytes;
        }
        sizes.sort_by_cached_key(|(bytes, session)| {
            if strangers.contains(&session.id) && !is_holder(session) {
                (2, None, false, 0, ClientId::MAX - session.id)
            } else if is_small_or_holder(*bytes, session) {
                (0, user_bytes.get(&user(session)).copied(), !is_holder(session), *bytes, session.id)
            } else {
                (1, None, false, *bytes, session.id)
            }
        });
    }

    /// Measures all connections. Without a limit they do not update the sum.
    pub(crate) fn account(&self) {
        for session in self.sessions.iter() {
            session.account(&self.atomics.client_bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::base::time::Clock;
    use crate::execution::session::SessionFlags;
    use crate::testing::transcript::{Stage, split};

    fn open_ids(stage: &Stage) -> Vec<u64> {
        let mut ids: Vec<u64> = stage.engine.open_sessions().iter().map(|session| session.id).collect();
        ids.sort_unstable();
        ids
    }

    #[test]
    fn largest_clients_are_closed_until_the_rest_fits() {
        let mut stage = Stage::new();
        stage.play("R: CLIENT NO-EVICT ON\nR= +OK");
        let big = "x".repeat(100_000);
        for (who, count) in [("A", 1), ("B", 3), ("C", 2), ("D", 1)] {
            stage.play(&format!("{who}: MULTI\n{who}= +OK"));
            (0..count).for_each(|_| stage.play(&format!("{who}: ECHO {big}\n{who}= +QUEUED")));
        }
        assert_eq!(open_ids(&stage), [1, 2, 3, 4, 5]);
        stage.play("R: CONFIG SET maxmemory-clients 500000\nR= +OK");
        assert_eq!(open_ids(&stage), [1, 2, 4, 5], "B is closed, the other 400 kB fit");
        stage.play(&format!("A: ECHO {big}"));
        assert_eq!(open_ids(&stage).len(), 3, "one of the two largest is closed");
        stage.play("R: INFO stats\nR~ .*\\r\\nevicted_clients:2\\r\\n.*");
        stage.play("R: CONFIG SET maxmemory-clients 0\nR= +OK");
        (0..6).for_each(|_| stage.play(&format!("D: ECHO {big}\nD= +QUEUED")));
        assert!(open_ids(&stage).contains(&5), "there is no limit");
        stage.play("R: CONFIG SET maxmemory 10mb maxmemory-clients 5%\nR= +OK");
        assert!(!open_ids(&stage).contains(&5), "5 % of 10 MB are less than 700 kB");
    }

    #[test]
    fn holders_of_session_locks_are_closed_last() {
        let mut stage = Stage::new();
        stage.play("A: LOCK k a SESSION\nA~ .*\nA: MULTI\nA= +OK\nB: MULTI\nB= +OK");
        let half = "x".repeat(100_000);
        stage.play(&format!("A: ECHO {half}{half}\nA= +QUEUED\nB: ECHO {half}\nB= +QUEUED"));
        stage.play("R: CLIENT NO-EVICT ON\nR= +OK\nR: CONFIG SET maxmemory-clients 250000\nR= +OK");
        assert_eq!(open_ids(&stage), [1, 3], "B is closed, although A is larger");
        stage.play("R: CONFIG SET maxmemory-clients 150000\nR= +OK");
        assert_eq!(open_ids(&stage), [3]);
    }

    #[test]
    fn time_of_an_evicted_holder_begins_with_its_eviction() {
        let mut stage = Stage::with_options(&["--maxmemory-clients", "150000"]);
        stage.play("A: LOCK k a SESSION\nA~ :");
        stage.engine.open_sessions()[0].outbox.lock().push(&vec![0; 200_000], None);
        stage.engine.local.clients.account();
        stage.clock.advance_us(3_000_000);
        stage.engine.evict_clients(None);
        stage.play("B: LOCK k b PX 1000 BLOCK 0\nadvance 9999\nB! nothing\nadvance 1\nB~ :");
    }

    #[test]
    fn user_with_many_holders_ends_no_lock_of_another_user() {
        let mut stage = Stage::with_options(&["--maxmemory-clients", "150000"]);
        stage.play("A: ACL SETUSER other on nopass ~* +@all\nA= +OK");
        stage.play("A: LOCK lock a SESSION\nA~ :\nA: SUBSCRIBE channel\nA~ .*\nB: SET lease b PX 1000\nB= +OK");
        (0..1000).for_each(|nth| stage.play(&format!("H{nth}: AUTH other x\nH{nth}: LOCK {nth} h SESSION")));
        assert!(stage.engine.local.clients.closed().evicted > 0 && open_ids(&stage).starts_with(&[1, 2]));
    }

    #[test]
    fn client_that_cannot_be_closed_ends_no_session_lock() {
        let cases = [(SessionFlags::SYNC_STREAM, &[1, 2, 3][..]), (SessionFlags::NO_EVICT, &[1, 2])];
        for ((flag, open), bytes) in cases.into_iter().flat_map(|case| [(case, 299_900), (case, 400_000)]) {
            let mut stage = Stage::with_options(&["--maxmemory-clients", "300000"]);
            stage.play("A: PING\nA= +PONG\nB: LOCK k b SESSION\nB~ :\nC: PING\nC= +PONG");
            let large = stage.engine.sessions().get(&1).expect("it is open").clone();
            large.set_flags(flag);
            let output = vec![0; bytes - large.memory_usage(0, &large.activity.activity())];
            large.outbox.lock().push(&output, None);
            stage.engine.local.clients.account();
            stage.engine.evict_clients(None);
            assert_eq!(open_ids(&stage), open);
            assert!(!stage.engine.atomics().clients_overrun(), "the next request measures no connection");
        }
    }

    #[test]
    fn large_replies_cause_no_measurement_while_a_client_that_cannot_be_closed_exceeds_the_limit() {
        let mut stage = Stage::with_options(&["--maxmemory-clients", "2mb"]);
        stage.play("A: CLIENT NO-EVICT ON\nA= +OK\nB: LOCK k b SESSION\nB~ :");
        for (id, bytes, is_measured) in [(1, 3 << 20, true), (2, 200 << 10, false), (2, 200 << 10, true)] {
            stage.engine.sessions().get(&id).expect("it is open").outbox.lock().push(&vec![0; bytes], None);
            stage.engine.local.clients.account();
            assert_eq!(stage.engine.atomics().clients_overrun(), is_measured);
            stage.engine.evict_clients(None);
        }
    }

    #[test]
    fn requests_of_blocked_clients_count() {
        let mut stage = Stage::with_options(&["--maxmemory-clients", "500000"]);
        (0..5).for_each(|nth| stage.play(&format!("W{nth}: BLPOP {nth}{} 0", "x".repeat(100_000))));
        assert_eq!(open_ids(&stage).len(), 1);
    }

    #[test]
    fn replies_to_blocked_clients_count_at_once() {
        let mut stage = Stage::with_options(&["--maxmemory-clients", "300000"]);
        (0..9).for_each(|nth| stage.play(&format!("W{nth}: BLMOVE list list LEFT LEFT 0")));
        stage.play(&format!("A: RPUSH list {}\nA= :1", "x".repeat(100_000)));
        assert_eq!(stage.engine.local.clients.closed().evicted, 7);
    }

    #[test]
    fn measured_replies_to_thousands_of_blocked_clients_take_linear_time() {
        let mut stage = Stage::with_options(&["--maxmemory-clients", "20mb"]);
        (0..5000).for_each(|nth| stage.send(&format!("W{nth}"), split("BLMOVE list list LEFT LEFT 0")));
        let clock = Clock::system();
        let start = clock.now();
        stage.play(&format!("A: RPUSH list {}\nA= :1", "x".repeat(17_000)));
        assert!(clock.now().since(start) < 5000);
        assert!(stage.engine.local.clients.closed().evicted > 3700);
    }

    #[test]
    fn oldest_clients_that_have_not_logged_in_are_closed_first() {
        let mut stage = Stage::with_options(&["--maxmemory-clients", "300000", "--requirepass", "secret"]);
        stage.play("A: AUTH secret\nA= +OK");
        (0..100).for_each(|nth| stage.play(&format!("S{nth}: PING")));
        stage.play(&format!("A: MULTI\nA= +OK\nA: ECHO {}\nA= +QUEUED", "x".repeat(100_000)));
        let open = open_ids(&stage);
        assert!(open.contains(&1) && open.contains(&101) && open.len() < 12, "{open:?}");
    }

    #[test]
    fn large_client_keeps_no_new_one_from_logging_in() {
        let mut stage = Stage::with_options(&["--maxmemory-clients", "300000", "--requirepass", "secret"]);
        stage.play(&format!("A: AUTH secret\nA= +OK\nA: MULTI\nA= +OK\nA: ECHO {}\nA= +QUEUED", "x".repeat(280_000)));
        stage.play("B: PING\nB~ -NOAUTH .*\nB: AUTH secret\nB= +OK");
        assert_eq!(open_ids(&stage), [2]);
    }

    #[test]
    fn tiny_limit_leaves_room_for_a_few_clients() {
        let mut stage = Stage::new();
        stage.play("A: CONFIG SET maxmemory-clients 1\nA= +OK\nB: PING\nB= +PONG\nA: PING\nA= +PONG");
        assert_eq!(open_ids(&stage).len(), 2);
    }

    #[test]
    fn watches_subscriptions_and_prefixes_count() {
        let cases = [
            ("WATCH", "w.*"),
            ("SUBSCRIBE", "c"),
            ("PSUBSCRIBE", "p"),
            ("SSUBSCRIBE", "s"),
            ("CLIENT TRACKING ON BCAST PREFIX", "."),
        ];
        for (request, name) in cases {
            let mut stage = Stage::with_options(&["--maxmemory-clients", "150000"]);
            stage.play("R: CLIENT NO-EVICT ON\nR= +OK");
            for n in 0..2000 {
                stage.send("A", split(&format!("{request} {name}{n:04}")));
            }
            assert_eq!(open_ids(&stage), [1], "{request}");
        }
    }

    #[test]
    fn unread_replies_count_and_sent_ones_do_not() {
        let mut stage = Stage::with_options(&["--maxmemory-clients", "300000"]);
        stage.play(&format!("R: SET k {}\nR= +OK\nA: GET k\nA~ .*\nA: GET k\nA~ .*", "x".repeat(100_000)));
        (0..20).for_each(|_| stage.play("A: GET k\nA~ .*"));
        assert_eq!(open_ids(&stage), [1, 2]);
        (0..4).for_each(|_| stage.play("A: GET k"));
        assert_eq!(open_ids(&stage), [1]);
        assert!(stage.engine.sessions().get(&2).is_some_and(|session| session.has(SessionFlags::KILLED)));
    }
}
