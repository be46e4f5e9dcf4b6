//! What only Rust has: drops, tasks and runtimes. `HOLDFAST_URL` names a server. `redis-tests/libraries` has the rest.

use holdfast_lock::{Error, Locks};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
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
async fn a_grant_that_has_aged_unread_waits_for_the_new_holder() -> Result<(), Error> {
    let locks = Locks::connect(&url())?;
    let mut unread = locks.lock("rust:aged").ttl(Duration::from_secs(3)).into_future();
    assert!(futures_util::FutureExt::now_or_never(&mut unread).is_none());
    let rival = locks.lock("rust:aged").wait(SOON).await?;
    assert!(timeout(Duration::from_millis(200), &mut unread).await.is_err(), "two holders");
    let token = rival.token();
    rival.release().await?;
    assert!(unread.await?.token() > token);
    assert!(locks.drain(SOON).await);
    Ok(())
}

#[test]
fn only_a_guard_that_is_dropped_before_the_end_of_its_runtime_releases() -> Result<(), Box<dyn std::error::Error>> {
    // Several workers drop the tasks in another order each time.
    for workers in std::iter::repeat_n(4, 300).chain([0]) {
        let runtime = match workers {
            0 => Builder::new_current_thread().enable_all().build()?,
            _ => Builder::new_multi_thread().worker_threads(workers).enable_all().build()?,
        };
        runtime.block_on(async {
            let locks = Locks::connect(&url())?;
            let working = locks.lock("rust:working").ttl(TTL).await?;
            tokio::spawn(async move { std::future::pending::<Result<(), Error>>().await.and(working.check()) });
            locks.lock("rust:exit").ttl(TTL).await.map(drop)
        })?;
        drop(runtime);
        let mut admin = redis::Client::open(url())?;
        assert_eq!(redis::pipe().del("rust:exit").del("rust:working").query::<(u8, u8)>(&mut admin)?, (0, 1));
    }
    Ok(())
}

#[test]
fn a_release_that_is_dropped_unfinished_still_releases() -> Result<(), Box<dyn std::error::Error>> {
    for ends_runtime in [false, true] {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let locks = Locks::connect(&url())?;
            let lock = locks.lock("rust:unfinished").ttl(TTL).await?;
            // The only thread has not run the task that sends the request.
            assert!(futures_util::FutureExt::now_or_never(lock.release()).is_none());
            if !ends_runtime {
                assert_eq!(locks.holders("rust:unfinished").await?, []);
            }
            Ok::<_, Error>(())
        })?;
        drop(runtime);
        assert_eq!(redis::cmd("DEL").arg("rust:unfinished").query::<u8>(&mut redis::Client::open(url())?)?, 0);
    }
    Ok(())
}

#[tokio::test]
async fn a_scoped_call_releases_after_panics_of_its_work_and_its_listener() -> Result<(), Error> {
    let locks = Locks::connect(&url())?.with_listener(|_| panic!("listener"));
    let task = tokio::spawn(locks.lock("rust:panic").ttl(TTL).run::<(), Error>(async |_| panic!("work")));
    assert_eq!(task.await.expect_err("a panic").into_panic().downcast_ref(), Some(&"work"));
    assert_eq!(locks.holders("rust:panic").await?, []);
    Ok(())
}

#[tokio::test]
async fn a_blocked_runtime_does_not_look_like_a_missing_server() -> Result<(), Error> {
    let mut request = Locks::connect(&url())?.lock("rust:blocked").wait(Duration::from_secs(1)).into_future();
    assert!(futures_util::FutureExt::now_or_never(&mut request).is_none());
    std::thread::sleep(Duration::from_millis(1500));
    request.await?.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_calls_of_several_clients_leave_no_lock() -> Result<(), Error> {
    static INSIDE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let clients: Vec<_> = (0..10).map(|_| Locks::connect(&[url(), url()].join(","))).collect::<Result<_, _>>()?;
    let mut tasks = tokio::task::JoinSet::new();
    for (locks, number) in clients.iter().cycle().zip(0..40) {
        let request = locks.lock("rust:cancelled").ttl(TTL);
        tasks.spawn(async move {
            for round in 0..15 {
                let call = request.clone().run(async |_| {
                    let _inside = INSIDE.try_lock().expect("one holder");
                    tokio::time::sleep(Duration::from_millis(1)).await;
                    Ok::<_, Error>(())
                });
                let result = timeout(Duration::from_millis(number * round % 97), call).await;
                result.unwrap_or(Ok(())).expect("no error");
            }
        });
    }
    tasks.join_all().await;
    for locks in clients {
        locks.lock("rust:cancelled").wait(SOON).await?.release().await?;
        assert!(locks.drain(SOON).await);
    }
    Ok(())
}
