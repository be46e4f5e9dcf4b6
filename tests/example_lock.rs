//! The Rust helper of the manual. It is a module here so that rustfmt and clippy check it. The test covers what only
//! Rust has, the drop of a lock; `redis-tests/clients/lock-helpers` covers the rest.

#[expect(unreachable_pub, reason = "users copy the file into their crates")]
#[path = "../docs/examples/holdfast_lock.rs"]
mod holdfast_lock;

use crate::harness::Server;
use holdfast_lock::Lock;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// Much longer than [`SOON`], so that no lock expires.
const TTL: Duration = Duration::from_secs(600);
const SOON: Duration = Duration::from_secs(60);

async fn acquire(server: &Server) -> Lock {
    let client = redis::Client::open(("127.0.0.1", server.port)).expect("a good address");
    let send = move |request: redis::Cmd| {
        let mut client = client.clone();
        async move { spawn_blocking(move || request.query(&mut client)).await.expect("no panic") }
    };
    Lock::acquire(send, "job", TTL, &[]).await.expect("the lock")
}

#[tokio::test]
async fn a_dropped_lock_passes_to_the_next_owner() {
    let server = Server::start(&[]);
    let first = acquire(&server).await;
    assert_eq!(server.connect().ask(&format!("HEXISTS job {}", first.owner())), ":1");
    let moment = Duration::from_millis(50);
    assert!(timeout(moment, first.lost()).await.is_err());
    let token = first.token();
    let (second, ()) = tokio::join!(timeout(SOON, acquire(&server)), async {
        tokio::time::sleep(moment).await;
        drop(first);
    });
    let second = second.expect("the drop has released the lock");
    assert!(second.token() > token);
    assert_eq!(second.release().await, Ok(()));
    assert_eq!(server.connect().ask("EXISTS job"), ":0");
}
