//! The connections of a process of the [`Crowd`]: its pool, its subscriber, and the scripts that it sends.

use super::{Caller, Crowd, Event, Lock, Request, Step};
use crate::testing::simulation::modes::LISTENER;
use crate::testing::simulation::turns::servers::{Reply, Servers};

/// All scripts can be repeated after a lost reply.
const TAKE: &str = "local c, k = redis.call, KEYS[1] local mode = KEYS[2] and 'read' or ARGV[2]:match('write') \
                    if c('exists', k) > c('hexists', k, ARGV[2]) and (mode ~= 'read' or c('hget', k, 'mode') ~= mode) \
                    then return 1 end if mode then c('hset', k, 'mode', mode) end \
                    c('hset', k, ARGV[2], 1) c('pexpire', k, ARGV[1])";
const RELEASE: &str = "local c, k = redis.call, KEYS[1] \
                       if c('hdel', k, ARGV[3]) == 0 or c('hlen', k) > c('hexists', k, 'mode') then return 0 end \
                       c('del', k) c('publish', KEYS[2], ARGV[1]) return 1";

const RECONNECT_US: i64 = 20_000;

impl<S: Servers> Crowd<S> {
    pub(super) fn connect(&mut self, app: usize, suffix: &str) -> String {
        let name = format!("{app}.{}{suffix}", self.number());
        if let db @ 1.. = self.processes[app].app.db {
            self.servers.send(&name, format!("SELECT {db}"));
        }
        name
    }

    fn channel(&self, app: usize, key: usize) -> String {
        let is_plain = self.processes[app].app.lock == Lock::Plain;
        format!("{}:{{k{key}}}", if is_plain { "redisson_lock__channel" } else { "redisson_rwlock" })
    }

    pub(super) fn tell_listener(&mut self, app: usize, command: &str, key: usize) {
        let request = format!("{command} {}", self.channel(app, key));
        let process = &self.processes[app];
        self.servers.send(&process.listeners[process.subscriptions[&key].listener], request);
    }

    pub(super) fn request(&mut self, caller: Caller, step: Step, request: Request) {
        self.set_step(caller, step);
        self.send(caller.app, request);
    }

    pub(super) fn send(&mut self, app: usize, request: Request) {
        let process = &mut self.processes[app];
        if process.busy.len() == process.app.pool {
            return process.backlog.push_back((request, self.servers.now_us()));
        }
        let connection = process.idle.pop_front().unwrap_or_else(|| self.connect(app, ""));

        let (Request::Take(caller) | Request::Release(caller)) = request;
        let is_writer = self.processes[app].app.lock != Lock::Plain && !caller.is_reader;
        let thread = format!("{app:08}-9c5a-4f6e-8a3d-0f1e2d3c4b5a:{}", caller.id);
        let (key, owner) = (caller.key, if is_writer { format!("{thread}:write") } else { thread });
        let text = match request {
            Request::Take(_) if caller.is_reader => format!("\"{TAKE}\" 2 k{key} lease 600000 {owner} {owner}:write"),
            Request::Take(_) => format!("\"{TAKE}\" 1 k{key} 600000 {owner}"),
            Request::Release(_) => {
                format!("\"{RELEASE}\" 2 k{key} {} {} 600000 {owner}", self.channel(app, key), u8::from(is_writer))
            }
        };

        self.ledger.scripts += 1;
        self.servers.send(&connection, format!("EVAL {text}"));
        self.processes[app].busy.insert(connection, (request, Some(self.servers.now_us())));
    }

    /// The ledger sees a reply at once, but a paused or slow process only later.
    pub(super) fn receive(&mut self, (connection, text): Reply) {
        let app: usize = connection.split('.').next().and_then(|app| app.parse().ok()).expect("a process");
        let (process, now_us) = (&mut self.processes[app], self.servers.now_us());
        let lag_us = process.app.lag_ms * 1000;
        let listener = process.listeners.iter().position(|listener| *listener == connection);
        match (text.as_deref(), process.busy.get(&connection).copied()) {
            (None, Some((request, _))) => {
                process.busy.remove(&connection);
                self.schedule(RECONNECT_US, app, Event::Send(request));
            }
            (None, None) if let Some(listener) = listener => {
                process.listeners[listener] += LISTENER;
                self.schedule(RECONNECT_US, app, Event::Resubscribe(listener));
            }
            (None | Some("+OK"), _) => {}
            (Some(text), Some((request, sent_us))) => {
                let attempts = process.busy.values().filter_map(|(request, sent_us)| match request {
                    Request::Take(caller) => Some((caller.key, (*sent_us)?)),
                    Request::Release(_) => None,
                });
                self.ledger.assert_pool_is_shared(attempts, process.app.pool, now_us);
                process.busy.insert(connection.clone(), (request, None));

                let sent_us = sent_us.expect("a request has one reply");
                match (request, text) {
                    (Request::Take(caller), "nil") => self.ledger.granted(self.lock_of(caller), sent_us, now_us),
                    (Request::Release(caller), ":1") => {
                        self.ledger.freed(self.lock_of(caller), self.processes.len(), now_us)
                    }
                    (_, ":0" | ":1") => {}
                    _ => panic!("a script replies {text}"),
                }
                self.schedule(lag_us, app, Event::Replied(request, connection, text == "nil"));
            }
            (Some(text), None) => {
                let key = text.split(['{', '}']).nth(1).and_then(|key| key[1..].parse().ok()).expect("a channel");
                let event = match text.split('"').nth(1) {
                    Some("subscribe") => Event::Subscribed(key),
                    Some("message") => Event::Message(key, text.ends_with("\"1\"]")),
                    _ => return self.ledger.unsubscribed((process.app.db, key), app),
                };
                if matches!(event, Event::Message(..)) {
                    self.ledger.woken((process.app.db, key), app);
                }
                if process.subscriptions.contains_key(&key) && !process.is_dead {
                    self.ledger.heard((process.app.db, key), app, now_us);
                }
                self.schedule(lag_us, app, event);
            }
        }
    }
}
