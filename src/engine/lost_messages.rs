//! Replaces messages of Redisson's clients that were lost with the last leader of a cluster.
//!
//! Redisson's clients wait for locks, semaphores and latches by subscribing to a channel. The client that releases a
//! lock publishes a message, and the waiting clients try again. Messages are not in the journal. If the leader fails
//! between the release and the message, or while no client is connected, the waiting clients would sleep until the end
//! of the lease that they know of, or forever.
//!
//! They subscribe again at the next leader. So for a minute after it began to lead, each subscription to such a channel
//! gets the message that it may have missed. Such a message gives nothing to a client: it only makes the client send
//! its request again.

use super::Engine;
use super::messages::EncodedMessage;
use crate::lock::redisson_name;
use crate::number;
use crate::pubsub::Kind;
use crate::session::{Session, SessionFlags};
use crate::value::Value;
use std::sync::Arc;

/// How long clients may need to connect to the new leader.
const PERIOD_MS: i64 = 60_000;
/// The greatest number of messages about one semaphore. Each wakes one client.
const SEMAPHORE_MESSAGES_MAX: i64 = 100;

/// What a client of Redisson waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Awaited<'a> {
    Lock,
    ReadWriteLock,
    /// The name of its channel after the prefix.
    Semaphore(&'a [u8]),
    /// Its key.
    Latch(&'a [u8]),
}

impl<'a> Awaited<'a> {
    fn of_channel(channel: &'a [u8]) -> Option<Self> {
        if let Some(rest) = channel.strip_prefix(b"redisson_sc:") {
            return Some(Self::Semaphore(rest));
        }
        if let Some(rest) = channel.strip_prefix(b"redisson_countdownlatch__channel__{") {
            return rest.strip_suffix(b"}").map(Self::Latch);
        }
        let is_of = |prefix: &[u8]| channel.starts_with(prefix);
        (is_of(b"redisson_lock__channel:").then_some(Self::Lock))
            .or_else(|| is_of(b"redisson_rwlock:").then_some(Self::ReadWriteLock))
    }
}

impl Engine {
    /// Must be called when a client has subscribed to `channel`. If this server has begun to lead a short time ago,
    /// sends the client the message that it may have missed, after the reply.
    pub(super) fn replace_lost_message(&mut self, db: usize, kind: Kind, channel: &[u8], session: &Arc<Session>) {
        if kind == Kind::Pattern || !self.replica.has_led_for_less_than(PERIOD_MS) {
            return;
        }
        let Some(awaited) = Awaited::of_channel(channel) else { return };
        let (message, count) = match awaited {
            // One client tries again. When it releases the lock, it notifies the next one itself.
            Awaited::Lock => ("0", 1),
            // All clients try again, because several can read.
            Awaited::ReadWriteLock => ("1", 1),
            // The message of one released permit, for each free permit.
            Awaited::Semaphore(name) => ("1", self.free_permits(db, name).min(SEMAPHORE_MESSAGES_MAX)),
            // 0 opens the latch in the client, and 1 closes it. If it were open while the count is above 0, the client
            // would ask for the count in a loop without a pause.
            Awaited::Latch(key) => (if self.replica.db_handle(db).peek(key).is_some() { "1" } else { "0" }, 1),
        };
        let verb: &[u8] = if kind == Kind::Shard { b"smessage" } else { b"message" };
        let (messages, mut texts) = (&mut self.local.pending_messages, EncodedMessage::default());
        for _ in (0..count).take_while(|_| !session.has(SessionFlags::KILLED)) {
            messages.post(session, &mut texts, true, |out| {
                out.push(3);
                [verb, channel, message.as_bytes()].iter().for_each(|word| out.bulk(word));
            });
        }
    }

    /// The number of free permits of a semaphore whose channel has this name after the prefix. Redisson puts braces
    /// around the name of the key, unless that contains some.
    fn free_permits(&mut self, db: usize, name: &[u8]) -> i64 {
        let without_braces = name.strip_prefix(b"{").and_then(|name| name.strip_suffix(b"}"));
        let keys = without_braces.into_iter().chain([name]);
        let keys = keys.filter(|key| redisson_name("", key)[1..] == *name);
        let database = self.replica.db_handle(db);
        let permits = keys.filter_map(|key| match database.peek(key)? {
            Value::String(count) => number::parse_int(&count.to_vec()),
            _ => None,
        });
        permits.max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use crate::transcript::Stage;

    const SUBSCRIBE: &str = r#"
        R: SUBSCRIBE redisson_lock__channel:{l} redisson_lock__channel:{l}:uuid:1 redisson_rwlock:{l} other
        R= ["subscribe", "redisson_lock__channel:{l}", :1]
        R= ["subscribe", "redisson_lock__channel:{l}:uuid:1", :2]
        R= ["subscribe", "redisson_rwlock:{l}", :3]
        R= ["subscribe", "other", :4]
    "#;

    fn new_leader() -> Stage {
        let mut stage = Stage::new();
        stage.lead_cluster();
        stage
    }

    #[test]
    fn a_new_leader_makes_redissons_clients_try_again() {
        let mut stage = new_leader();
        stage.play(SUBSCRIBE);
        stage.play(
            r#"
            R= ["message", "redisson_lock__channel:{l}", "0"]
            R= ["message", "redisson_lock__channel:{l}:uuid:1", "0"]
            R= ["message", "redisson_rwlock:{l}", "1"]
            R: SUBSCRIBE redisson_lock__channel:{l}
            R= ["subscribe", "redisson_lock__channel:{l}", :4]
            R! nothing
            P: PSUBSCRIBE redisson_lock__channel:*
            P~ [
            P! nothing
            S: HELLO 3
            S~ {
            S: SSUBSCRIBE redisson_lock__channel:{l}
            S= >["ssubscribe", "redisson_lock__channel:{l}", :1]
            S= >["smessage", "redisson_lock__channel:{l}", "0"]
            advance 60000
            T: SUBSCRIBE redisson_lock__channel:{l}
            T~ [
            T! nothing
            "#,
        );
    }

    #[test]
    fn a_single_server_sends_no_such_messages() {
        let mut stage = Stage::new();
        stage.play(SUBSCRIBE);
        stage.play("R! nothing");
    }

    #[test]
    fn messages_about_a_semaphore_share_their_text() {
        let (mut stage, name) = (new_leader(), "s".repeat(10_000));
        stage.play(&format!("A: SET {name} 100\nA= +OK"));
        let (session, channel) = (stage.engine.open_sessions().remove(0), format!("redisson_sc:{{{name}}}"));
        stage.engine.replace_lost_message(0, crate::pubsub::Kind::Channel, channel.as_bytes(), &session);
        let pending = &stage.engine.local.pending_messages;
        assert!(pending.to.len() == 100 && pending.bytes.len() < 2 * name.len());
    }

    #[test]
    fn clients_of_a_semaphore_get_a_message_for_each_free_permit() {
        new_leader().play(
            r#"
            A: MSET s 2 a{b} 1 none 0 many 1000000 {x} 1
            A= +OK
            A: RPUSH list 1 2
            A= :2
            R: SUBSCRIBE redisson_sc:{s}
            R~ [
            R= ["message", "redisson_sc:{s}", "1"]
            R= ["message", "redisson_sc:{s}", "1"]
            R! nothing
            R: SUBSCRIBE redisson_sc:a{b}
            R~ [
            R= ["message", "redisson_sc:a{b}", "1"]
            R: SUBSCRIBE redisson_sc:{x}
            R~ [
            R= ["message", "redisson_sc:{x}", "1"]
            R! nothing
            R: SUBSCRIBE redisson_sc:{none} redisson_sc:{missing} redisson_sc:{list} redisson_sc:
            R~ [
            R~ [
            R~ [
            R~ [
            R! nothing
            "#,
        );
        let mut stage = new_leader();
        stage.play("A: SET many 1000000\nA= +OK\nR: SUBSCRIBE redisson_sc:{many}\nR~ [");
        assert_eq!(std::iter::from_fn(|| stage.next_reply("R")).count(), 100);
    }

    #[test]
    fn clients_of_a_latch_learn_whether_it_is_open() {
        new_leader().play(
            r#"
            A: SET closed 2
            A= +OK
            R: SUBSCRIBE redisson_countdownlatch__channel__{closed} redisson_countdownlatch__channel__{open}
            R~ [
            R~ [
            R= ["message", "redisson_countdownlatch__channel__{closed}", "1"]
            R= ["message", "redisson_countdownlatch__channel__{open}", "0"]
            # Redisson selects its database on these connections, too.
            S: SELECT 3
            S= +OK
            S: SUBSCRIBE redisson_countdownlatch__channel__{closed}
            S~ [
            S= ["message", "redisson_countdownlatch__channel__{closed}", "0"]
            "#,
        );
    }
}
