//! Runs parsed requests on a bare engine, without sockets.

use crate::base::time::Clock;
use crate::config::Config;
use crate::execution::engine::{Engine, NoEnvironment};
use crate::execution::server_commands::FAMILIES;
use crate::execution::session::{Client, ClientInfo, Registry, Session};
use crate::script::Sha;
use crate::storage::journal::Memory;
use criterion::Criterion;
use std::hint::black_box;
use std::sync::Arc;

/// An engine with one client.
struct Fixture {
    engine: Engine,
    client: Client,
}

impl Fixture {
    fn new() -> Self {
        let clock = Arc::new(Clock::system());
        let registry = Arc::new(Registry::default());
        let session = Session::new(1, 0, clock.now(), ClientInfo::default());
        registry.insert(session.id, Arc::clone(&session));
        let engine =
            Engine::new(Config::default(), clock, Box::new(Memory::new()), registry, Arc::new(NoEnvironment), FAMILIES)
                .expect("an empty journal recovers");
        Self { engine, client: Client::new(session, true) }
    }

    /// Runs one request and returns the first byte of its reply.
    fn execute(&mut self, argv: &[&[u8]]) -> u8 {
        self.engine.execute(&mut self.client, argv);
        let first = self.client.reply[0];
        self.engine.finish_batch(&mut self.client);
        let mut outbox = self.client.session.outbox.lock();
        let len = outbox.len();
        outbox.advance(len);
        first
    }
}

/// Returns the name of one of a hundred thousand locks, a different one on each call.
fn lock_name(turn: &mut u32) -> [u8; 17] {
    *turn = (*turn + 7919) % 100_000;
    let mut name = *b"lock:order:000000";
    let mut rest = *turn;
    for digit in name[11..].iter_mut().rev() {
        *digit = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    name
}

pub(crate) fn benches(criterion: &mut Criterion) {
    let sha = Sha::of(super::ACQUIRE.as_bytes());
    let mut group = criterion.benchmark_group("engine");
    group.bench_function("PING", |bencher| {
        let mut fixture = Fixture::new();
        bencher.iter(|| assert_eq!(fixture.execute(&[black_box(b"PING")]), b'+'));
    });
    group.bench_function("SET NX PX", |bencher| {
        let (mut fixture, mut turn) = (Fixture::new(), 0);
        bencher.iter(|| fixture.execute(&[b"SET", &lock_name(&mut turn), b"token", b"NX", b"PX", b"30000"]));
    });
    group.bench_function("EVALSHA acquire, re-entrant", |bencher| {
        let (mut fixture, mut turn) = (Fixture::new(), 0);
        fixture.execute(&[b"SCRIPT", b"LOAD", super::ACQUIRE.as_bytes()]);
        bencher.iter(|| {
            assert_eq!(
                fixture.execute(&[b"EVALSHA", &sha.0, b"1", &lock_name(&mut turn), b"30000", super::OWNER]),
                b'$'
            );
        });
    });
    group.bench_function("EVALSHA acquire, refused", |bencher| {
        let mut fixture = Fixture::new();
        fixture.execute(&[b"SCRIPT", b"LOAD", super::ACQUIRE.as_bytes()]);
        fixture.execute(&[b"EVALSHA", &sha.0, b"1", b"lock", b"3000000", b"another owner"]);
        bencher.iter(|| {
            assert_eq!(fixture.execute(&[b"EVALSHA", &sha.0, b"1", b"lock", b"30000", super::OWNER]), b':');
        });
    });
    group.bench_function("EVALSHA acquire and DEL", |bencher| {
        let (mut fixture, mut turn) = (Fixture::new(), 0);
        fixture.execute(&[b"SCRIPT", b"LOAD", super::ACQUIRE.as_bytes()]);
        bencher.iter(|| {
            let name = lock_name(&mut turn);
            assert_eq!(fixture.execute(&[b"EVALSHA", &sha.0, b"1", &name, b"30000", super::OWNER]), b'$');
            assert_eq!(fixture.execute(&[b"DEL", &name]), b':');
        });
    });
    group.bench_function("PUBLISH without subscribers", |bencher| {
        let mut fixture = Fixture::new();
        bencher.iter(|| assert_eq!(fixture.execute(&[b"PUBLISH", b"redisson_lock__channel:{order}", b"0"]), b':'));
    });
    group.finish();
}
