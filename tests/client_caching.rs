//! Client-side caching over real sockets: a cache that obeys all invalidation messages does not stay stale.

use crate::harness::{Connection, Server};
use std::collections::HashMap;
use std::time::Duration;

const KEYS: usize = 8;
const ROUNDS: usize = 400;

/// A client that caches values until it gets an invalidation message.
struct Cache {
    connection: Connection,
    kept: HashMap<String, String>,
    messages: usize,
}

impl Cache {
    fn new(server: &Server, mode: &str) -> Self {
        let mut connection = server.connect();
        assert!(connection.ask("HELLO 3").starts_with('{'));
        assert_eq!(connection.ask(&format!("CLIENT TRACKING ON {mode}")), "+OK");
        Self { connection, kept: HashMap::new(), messages: 0 }
    }

    /// Returns false if `text` is no invalidation message.
    fn handle_message(&mut self, text: &str) -> bool {
        let Some(keys) = text.strip_prefix(r#">["invalidate", "#).and_then(|rest| rest.strip_suffix(']')) else {
            return false;
        };
        self.messages += 1;
        match keys.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            None => self.kept.clear(),
            Some(keys) => keys.split(", ").for_each(|key| drop(self.kept.remove(key.trim_matches('"')))),
        }
        true
    }

    fn ask(&mut self, request: &str) -> String {
        self.connection.send(request);
        loop {
            let reply = self.connection.reply();
            if !self.handle_message(&reply) {
                return reply;
            }
        }
    }

    fn read(&mut self, key: &str) {
        if !self.kept.contains_key(key) {
            let value = self.ask(&format!("GET {key}"));
            self.kept.insert(key.to_owned(), value);
        }
    }

    /// Handles all messages that are still to come.
    fn read_messages(&mut self) {
        while let Some(text) = self.connection.reply_within(Duration::from_millis(300)) {
            assert!(self.handle_message(&text), "a reply without a request: {text}");
        }
    }
}

fn key(n: usize) -> String {
    format!("k{}", n % KEYS)
}

fn writes(server: &Server) {
    let mut writer = server.connect();
    for n in 0..ROUNDS {
        let key = key(n * 5);
        match n % 50 {
            7 => assert_eq!(writer.ask("FLUSHALL"), "+OK"),
            8 => assert_eq!(writer.ask(&format!("SET {key} {n} PX 1")), "+OK"),
            9 => drop(writer.ask(&format!("DEL {key}"))),
            10 => assert_eq!(writer.ask(&format!("EVAL \"return redis.call('set', KEYS[1], {n})\" 1 {key}")), "+OK"),
            _ => assert_eq!(writer.ask(&format!("SET {key} {n}")), "+OK"),
        }
    }
}

fn caches_agree_with_the_server(options: &[&str], mode: &str) {
    let server = Server::start(options);
    let mut caches: Vec<Cache> = (0..3).map(|_| Cache::new(&server, mode)).collect();
    std::thread::scope(|scope| {
        for cache in &mut caches {
            scope.spawn(move || (0..ROUNDS * 4).for_each(|n| cache.read(&key(n))));
        }
        scope.spawn(|| writes(&server));
    });
    let mut asker = server.connect();
    for cache in &mut caches {
        (0..KEYS).for_each(|n| cache.read(&key(n)));
        cache.read_messages();
        assert!(cache.messages > 0);
        for (key, value) in &cache.kept {
            assert_eq!(asker.ask(&format!("GET {key}")).replace("nil", "_"), value.replace("nil", "_"), "{key}");
        }
    }
}

#[test]
fn cache_of_read_keys_does_not_stay_stale() {
    caches_agree_with_the_server(&[], "");
}

#[test]
fn cache_with_broadcasts_does_not_stay_stale() {
    caches_agree_with_the_server(&["--io-threads", "2"], "BCAST PREFIX k");
}

#[test]
fn small_tracking_table_leaves_no_stale_keys() {
    caches_agree_with_the_server(&["--tracking-table-max-keys", "3"], "NOLOOP");
}

#[test]
fn invalidation_messages_can_go_to_another_connection() {
    let server = Server::start(&[]);
    let (mut reader, mut listener, mut writer) = (server.connect(), server.connect(), server.connect());
    let id = listener.ask("CLIENT ID");
    assert_eq!(listener.ask("SUBSCRIBE __redis__:invalidate"), r#"["subscribe", "__redis__:invalidate", :1]"#);
    assert_eq!(reader.ask(&format!("CLIENT TRACKING ON REDIRECT {}", id.trim_start_matches(':'))), "+OK");
    assert_eq!(reader.ask("GET k"), "nil");
    assert_eq!(writer.ask("SET k 1"), "+OK");
    assert_eq!(listener.reply(), r#"["message", "__redis__:invalidate", ["k"]]"#);
    assert_eq!(writer.ask("FLUSHALL"), "+OK");
    assert_eq!(listener.reply(), r#"["message", "__redis__:invalidate", nil]"#);
}
