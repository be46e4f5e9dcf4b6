//! The checks before a switch, which are all of a dry run. They change nothing, and pause no client.
//!
//! A check fails if it knows that the switch would be cancelled, or would break a client. If it cannot know, it warns.
//! `servers` compares the two servers, `keys` reads the keys as the copy would, and `connections` builds each
//! connection as the switch would. `permissions` and `events` ask whether holdfast would serve the clients as before.

mod connections;
mod events;
mod keys;
mod permissions;
mod servers;

pub(super) use servers::{is_replica, target_ids};

use super::attempt::Attempt;
use super::copy;
use super::error::{Error, Result};
use super::proxy::POLL_PAUSE;
use super::record::Operation;
use super::watch::Watch;
use super::wire::shown_time;
use crate::tools::cli::system::now;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

/// A line of the plan names at most so many items, except locks.
const LISTED_MAX: usize = 10;

/// The lines of the plan that say what may not work as before.
#[derive(Default)]
struct Remarks(Vec<String>);

impl Remarks {
    fn warn(&mut self, text: impl std::fmt::Display) {
        self.0.push(format!("warning: {text}"));
    }
}

/// Returns the lines of the plan, or the first reason why the switch must not happen.
pub(super) async fn run(attempt: &mut Attempt<'_>) -> Result<Vec<String>> {
    let Attempt { proxy, id, request, redis, holdfast, watch } = attempt;
    let mut remarks = Remarks::default();
    let clock = servers::compare(proxy, redis, holdfast).await?;
    Operation::Inspect { attempt: id, id: &proxy.id }.run(holdfast).await?;
    copy::read_functions(proxy, redis).await?;

    let mut others = String::new();
    match Watch::start(proxy, redis, &request.selection, clock).await {
        Err(Error::Unwatched(why)) if request.is_unchecked => others = format!("not checked, because {why}"),
        started => *watch = Some(started?),
    }
    let watch_end = now() + Duration::from_millis(request.watch_ms);
    let mut survey = keys::Survey::take(proxy, (redis, holdfast), request, clock).await?;
    survey.check_room(holdfast, &mut remarks).await?;

    if let Some(watch) = watch {
        while watch.verdict().map(|()| now() < watch_end)? {
            sleep(POLL_PAUSE).await;
        }
        watch.catch_up(redis).await?;
        survey.deadline_names.extend(watch.deadline_names());
        others = describe_others(watch.other_hosts(redis).await?, &mut remarks);
    }
    survey.remark(proxy, request, &mut remarks);

    // These come last, so that they include the requests that were sent during the watch.
    connections::rehearse(proxy, holdfast, request.max_pause(), &mut remarks).await?;
    permissions::check(proxy, redis, holdfast, &mut remarks).await?;
    events::check(proxy, redis, holdfast, &mut remarks).await?;

    let plan = [
        format!("source: {}", proxy.route.source),
        format!("connections through the proxy: {}", proxy.gate.places().len()),
        format!("other clients of Redis: {others}"),
        format!("keys to move: {} ({:.1} MB)", survey.keys, survey.bytes as f64 / 1e6),
        format!("estimated pause: {} (at most {})", shown_time(survey.pause), shown_time(request.max_pause())),
    ];
    Ok(plan.into_iter().chain(remarks.0).collect())
}

fn describe_others((hosts, includes_idle): (BTreeSet<String>, bool), remarks: &mut Remarks) -> String {
    if !includes_idle {
        remarks.warn(
            "an idle client of Redis cannot be found, because Redis refuses CLIENT LIST or sees the proxy under \
             another address. Make sure that each instance uses the proxy",
        );
    }
    match list(hosts) {
        Some(hosts) => format!("{hosts} (they have written no key that moves)"),
        None if includes_idle => "none".to_owned(),
        None => "unknown (none has sent a request)".to_owned(),
    }
}

/// `None` if there are no items.
fn list(items: BTreeSet<String>) -> Option<String> {
    let listed = Vec::from_iter(items.iter().take(LISTED_MAX).map(String::as_str)).join(", ");
    match items.len() {
        0 => None,
        1..=LISTED_MAX => Some(listed),
        count => Some(format!("{listed}, and {} more", count - LISTED_MAX)),
    }
}
