//! Examples for users, one of which the manual quotes. `HOLDFAST_URL` names a server.

use holdfast_lock::{Error, Locks};
use std::sync::mpsc;
use std::time::Duration;
use tokio::sync::oneshot;

fn url() -> String {
    std::env::var("HOLDFAST_URL").expect("HOLDFAST_URL names a server")
}

async fn charge(token: u64) -> Result<u64, Error> {
    tokio::time::sleep(Duration::from_millis(100)).await;
    Ok(token)
}

async fn pay(locks: &Locks) -> Result<u64, Error> {
    let request = locks.lock("orders:42").wait(Duration::from_secs(5));
    request
        .run(async |lock| {
            tokio::select! {
                receipt = charge(lock.token()) => receipt,
                () = lock.lost() => Err(Error::Lost),
            }
        })
        .await
}

#[tokio::test]
async fn a_listener_sees_a_scoped_call_in_a_task() -> Result<(), Error> {
    let (metrics, events) = mpsc::channel();
    let locks = Locks::connect(&url())?.with_key_prefix("shop:").with_listener(move |event| {
        let _ = metrics.send((event.kind.to_string(), event.duration));
    });
    assert!(tokio::spawn(async move { pay(&locks).await }).await.expect("no panic")? > 0);
    assert_eq!(events.try_iter().map(|(kind, _)| kind).collect::<Vec<_>>(), ["granted", "released"]);
    Ok(())
}

#[tokio::test]
async fn a_scheduled_job_runs_once() -> Result<(), Error> {
    for is_first in [true, false] {
        let locks = Locks::connect(&url())?;
        let minute = Duration::from_secs(60);
        let job = locks.lock("jobs:billing").hold_at_least(minute).hold_at_most(10 * minute);
        let receipt = job.try_run(async |lock| charge(lock.token()).await).await?; // None on the other machines
        assert_eq!(receipt.is_some(), is_first);
    }
    Ok(())
}

#[tokio::test]
async fn a_shutdown_waits_for_running_work() -> Result<(), Error> {
    let (locks, (stop, shutdown_signal)) = (Locks::connect(&url())?, oneshot::channel());
    let work = tokio::spawn(locks.lock("exports").run(async |lock| {
        stop.send(()).expect("the test waits");
        charge(lock.token()).await
    }));

    let _ = shutdown_signal.await; // for example from tokio::signal
    if !locks.drain(Duration::from_secs(20)).await {
        eprintln!("some locks stay until their leases end");
    }

    assert!(locks.is_closed() && locks.holders("exports").await?.is_empty());
    work.await.expect("no panic").map(drop)
}
