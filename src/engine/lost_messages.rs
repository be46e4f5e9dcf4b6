//! Wakes clients that wait on a channel for a lock that is already free.
//!
//! The libraries in `lock/channels.rs` publish a message when they release a lock, and their waiting clients try again.
//! A client that has no connection at that moment misses the message. It would sleep until the end of the lease that it
//! knows of, or forever. So a new subscriber gets the message whenever its next attempt could succeed. Such a message
//! gives nothing to a client: it only makes the client send its request again.

#[cfg(test)]
mod registry_tests;

use super::Engine;
use super::local::Local;
use super::messages::{EncodedMessage, PendingMessages};
use crate::acl::AclRequest;
use crate::keyspace::DbHandle;
use crate::lock::channels::{Awaited, redisson_keys, registries_of, without_owner};
use crate::pubsub::Kind;
use crate::session::{Session, SessionFlags};
use crate::value::{SortedSet, StringValue};
use std::ops::Bound;
use std::sync::Arc;

/// The greatest number of messages about one semaphore. Each wakes one client.
const SEMAPHORE_MESSAGES_MAX: i64 = 100;

/// One subscription of one client.
#[derive(Clone, Copy)]
struct Subscription<'a> {
    session: &'a Arc<Session>,
    kind: Kind,
    /// The channel, or a pattern whose final `*` stands for the message.
    name: &'a [u8],
}

impl Subscription<'_> {
    /// Sends `message` so many times, after the reply to a running request of the client.
    fn send(self, messages: &mut PendingMessages, message: &[u8], count: i64) {
        let words: &[&[u8]] = match self.kind {
            Kind::Channel => &[b"message", self.name, message],
            Kind::Shard => &[b"smessage", self.name, message],
            Kind::Pattern => &[b"pmessage", self.name, &[&self.name[..self.name.len() - 1], message].concat(), message],
        };
        let mut texts = EncodedMessage::default();
        for _ in (0..count).take_while(|_| !self.session.has(SessionFlags::KILLED)) {
            messages.post(self.session, &mut texts, true, |out| {
                out.push(words.len());
                words.iter().for_each(|word| out.bulk(word));
            });
        }
    }
}

impl Engine {
    /// Must be called when a client has subscribed to `channel`. Sends the client the messages that it may have missed.
    pub(super) fn replace_lost_message(&mut self, db: usize, kind: Kind, channel: &[u8], session: &Arc<Session>) {
        let Some((awaited, name)) = Awaited::of_subscription(channel, kind == Kind::Pattern) else { return };
        let subscription = Subscription { session, kind, name: channel };
        let keys = self.replica.db_handle(db);
        let (message, count) = match awaited {
            // One client tries again. When it releases the lock, it notifies the next one itself.
            Awaited::Lock => (b"0", may_be_taken(&keys, awaited, name).into()),
            // All clients try again, because several can read.
            Awaited::ReadWriteLock => (b"1", may_be_taken(&keys, awaited, name).into()),
            // The message of one released permit, for each free permit.
            Awaited::Semaphore => (b"1", free_permits(&keys, name).min(SEMAPHORE_MESSAGES_MAX)),
            // 0 opens the latch in the client, and 1 closes it. If it were open while the count is above 0, the client
            // would ask for the count in a loop without a pause.
            Awaited::Latch => (if keys.peek(name).is_some() { b"1" } else { b"0" }, 1),
            Awaited::Registry if kind == Kind::Shard => return,
            Awaited::Registry => return self.replay_freed_locks(subscription, name),
        };
        subscription.send(&mut self.local.pending_messages, message, count);
    }

    /// Names the recently freed locks of a registry that are still free: of all databases, as PUBLISH would.
    fn replay_freed_locks(&mut self, to: Subscription<'_>, registry: &[u8]) {
        let state = &self.replica.state;
        for (db, key) in state.freed_locks.recent(self.replica.now) {
            if registries_of(key).any(|name| name == registry) && state.value(db, key).is_none() {
                self.local.name_free_lock(to, key);
            }
        }
    }

    /// Notifies the subscribers of registries of the locks that have expired, or were deleted without a message.
    pub(super) fn report_freed_registry_locks(&mut self) {
        for key in std::mem::take(&mut self.replica.recorder.freed_registry_locks) {
            for format in Awaited::Registry.formats() {
                let kind = if format.is_pattern() { Kind::Pattern } else { Kind::Channel };
                for name in registries_of(&key).map(|registry| format.subscription(registry)) {
                    let sessions: Vec<_> = self.local.pubsub.receivers(kind, &name).cloned().collect();
                    for session in &sessions {
                        self.local.name_free_lock(Subscription { session, kind, name: &name }, &key);
                    }
                }
            }
        }
    }
}

impl Local {
    /// Sends the key of a free lock to the subscriber of a registry, if its user may read that key.
    fn name_free_lock(&mut self, to: Subscription<'_>, key: &[u8]) {
        if let Some(get) = self.commands.by_full_name(b"get")
            && let Some(user) = { self.rights.users.of(to.session.info.lock().user.as_deref()) }
            && user.check(&AclRequest::new(get.id, get.spec, &[b"get", key])).is_ok()
        {
            to.send(&mut self.pending_messages, key, 1);
        }
    }
}

/// Whether a client could get the lock that has this name in its channel.
fn may_be_taken(keys: &DbHandle<'_>, awaited: Awaited, name: &[u8]) -> bool {
    let candidates = without_owner(name).into_iter().chain([name]).flat_map(redisson_keys);
    !candidates.filter_map(|key| keys.peek(key)).any(|value| awaited.is_excluded_by(value))
}

/// The number of free permits of the semaphore that has this name in its channel. That includes permits whose lease has
/// ended: only the next attempt of a client returns them to the counter.
fn free_permits(keys: &DbHandle<'_>, name: &[u8]) -> i64 {
    let counts = redisson_keys(name).filter_map(|key| keys.peek_as::<StringValue>(key).ok()??.as_int());
    let unix_ms = keys.now.0.saturating_add(keys.state.wall_offset_ms()) as f64;
    let leases = keys.peek_as::<SortedSet>(&[name, b":timeout"].concat()).unwrap_or_default();
    let expired = leases.map_or(0, |leases| leases.ranks_by_score(Bound::Unbounded, Bound::Included(unix_ms)).len());
    counts.max().unwrap_or(0).saturating_add(expired as i64)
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

    #[test]
    fn subscribers_of_a_free_lock_try_again() {
        let mut stage = Stage::new();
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
            T= ["message", "redisson_lock__channel:{l}", "0"]
            R! nothing
            "#,
        );
    }

    #[test]
    fn a_leader_still_sends_the_message_long_after_its_election() {
        let mut stage = Stage::new();
        stage.lead_cluster();
        assert!(stage.engine.replica.has_led_for_less_than(60_000));
        stage.play("advance 61000\nR: SUBSCRIBE redisson_lock__channel:{l}\nR~ [\nR~ [\"message");
        assert!(!stage.engine.replica.has_led_for_less_than(60_000));
    }

    #[test]
    fn subscribers_of_a_held_lock_try_again_only_if_they_can_share_it() {
        const OWNER: &str = "5b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:47";
        for (take, channel, message) in [
            ("HSET l OWNER 1", "redisson_lock__channel:{l}", None),
            ("HSET {l} OWNER 1", "redisson_lock__channel:{l}", None),
            ("HSET l OWNER 1", "redisson_lock__channel:{l}:OWNER", None),
            ("HSET {a}:b OWNER 1", "redisson_lock__channel:{a}:b:OWNER", None),
            ("HSET a OWNER 1", "redisson_lock__channel:{a}:b:c", Some(0)),
            ("LOCK l a PX 100", "redisson_lock__channel:{l}", None),
            ("LOCK l a PX 100", "redisson_rwlock:{l}", None),
            ("HSET l mode write OWNER:write 1", "redisson_rwlock:{l}", None),
            ("HSET l mode read OWNER 1", "redisson_rwlock:{l}", Some(1)),
            ("HSET l mode read OWNER 1", "redisson_lock__channel:{l}", None),
            ("HSET l v OWNER v:OWNER:expire_time 1 v:OWNER:lock_count 1", "redisson_lock__channel:{l}", Some(0)),
            ("ZADD {s}:timeout 1 expired 922337203685477 held", "redisson_sc:{s}", Some(1)),
        ] {
            let message = message.map_or(String::new(), |text| format!(r#"R= ["message", "{channel}", "{text}"]"#));
            let transcript = format!("A: {take}\nA~ :\nR: SUBSCRIBE {channel}\nR~ [\n{message}\nR! nothing");
            Stage::new().play(&transcript.replace("OWNER", OWNER));
        }
    }

    #[test]
    fn messages_about_a_semaphore_share_their_text() {
        let (mut stage, name) = (Stage::new(), "s".repeat(10_000));
        stage.play(&format!("A: SET {name} 100\nA= +OK"));
        let (session, channel) = (stage.engine.open_sessions().remove(0), format!("redisson_sc:{{{name}}}"));
        stage.engine.replace_lost_message(0, crate::pubsub::Kind::Channel, channel.as_bytes(), &session);
        let pending = &stage.engine.local.pending_messages;
        assert!(pending.to.len() == 100 && pending.bytes.len() < 2 * name.len());
    }

    #[test]
    fn clients_of_a_semaphore_get_a_message_for_each_free_permit() {
        Stage::new().play(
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
        let mut stage = Stage::new();
        stage.play("A: SET many 1000000\nA= +OK\nR: SUBSCRIBE redisson_sc:{many}\nR~ [");
        assert_eq!(std::iter::from_fn(|| stage.next_reply("R")).count(), 100);
    }

    #[test]
    fn clients_of_a_latch_learn_whether_it_is_open() {
        Stage::new().play(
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
