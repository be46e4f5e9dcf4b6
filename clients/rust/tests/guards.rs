//! What only Rust has: drops, tasks and runtimes. `HOLDFAST_URL` names a server. `redis-tests/libraries` has the rest.

use holdfast_lock::{Error, Lock, Locks};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::time::timeout;

/// Much longer than [`SOON`], so that no lock expires.
const TTL: Duration = Duration::from_secs(600);
const SOON: Duration = Duration::from_secs(60);

fn url() -> String {
    std::env::var("HOLDFAST_URL").expect("HOLDFAST_URL names a server")
}

#[tokio::test]
async fn a_dropped_guard_passes_to_the_next_owner() -> Result<(), Error> {
    let request = Locks::connect(&url())?.lock("rust:dropped").ttl(TTL).wait(SOON);
    let token = request.clone().await?.token();
    let second = request.await?;
    assert!(second.token() > token);
    second.release().await
}

#[tokio::test]
async fn a_future_that_is_dropped_after_its_grant_releases_the_lock() -> Result<(), Error> {
    let locks = Locks::connect(&url())?;
    let mut unread = locks.lock("rust:unread").ttl(TTL).into_future();
    assert!(futures_util::FutureExt::now_or_never(&mut unread).is_none());
    assert!(matches!(locks.lock("rust:unread").wait(Duration::ZERO).await, Err(Error::Busy)));
    drop(unread);
    locks.lock("rust:unread").wait(SOON).await?.release().await
}

#[tokio::test]
async fn a_short_wait_gets_a_free_lock_on_a_new_connection() -> Result<(), Error> {
    Locks::connect(&url())?.lock("rust:short").wait(Duration::from_nanos(1)).await?.release().await
}

#[tokio::test]
async fn only_the_locks_of_one_task_nest() -> Result<(), Error> {
    let locks = Locks::connect(&url())?;
    let (outer, inner) = (locks.lock("rust:outer").await?, locks.lock("rust:inner").shared());
    assert!(inner.clone().await?.owner().starts_with(&format!("{}~~", outer.owner())));
    assert!(!inner.clone().independent().await?.owner().contains("~~"));
    assert!(!tokio::spawn(inner.clone().into_future()).await.expect("no panic")?.owner().contains("~~"));
    outer.release().await?;
    assert!(!inner.await?.owner().contains("~~"));
    Ok(())
}

#[test]
fn the_end_of_its_runtime_loses_a_lock() -> Result<(), Box<dyn std::error::Error>> {
    assert!(matches!(Locks::connect(&url()), Err(Error::Invalid(_))));
    let runtime = Runtime::new()?;
    let locks = runtime.block_on(async { Locks::connect(&url()) })?;
    let lock = runtime.block_on(locks.lock("rust:runtime").shared().into_future())?;
    drop(runtime);
    assert!(matches!(lock.check(), Err(Error::Lost)));
    assert!(Runtime::new()?.block_on(locks.lock("rust:later").into_future()).is_err());
    Ok(())
}

#[tokio::test]
async fn a_bad_url_is_refused_without_its_password() {
    for urls in ["", "a,", "http://:secret@a", "redis://:secret@a:port", "a/1,b/2"] {
        assert!(matches!(Locks::connect(urls), Err(Error::Invalid(text)) if !text.contains("secret")), "{urls}");
    }
}

#[tokio::test]
async fn a_dropped_standalone_lock_passes_to_the_next_owner() -> Result<(), Box<dyn std::error::Error>> {
    let connection = redis::Client::open(url())?.get_multiplexed_async_connection().await?;
    let send = move |request: redis::Cmd| {
        let mut connection = connection.clone();
        async move { request.query_async(&mut connection).await }
    };
    let token = Lock::acquire(send.clone(), "rust:standalone", TTL, &[]).await?.token();
    let second = timeout(SOON, Lock::acquire(send, "rust:standalone", TTL, &[])).await??;
    assert!(second.token() > token);
    Ok(second.release().await?)
}
