//! The checks before a switch, which are all of a dry run. They change nothing, and pause no client.
//!
//! A check finds a *problem* if it knows that the switch would be cancelled, or would break a client. If it cannot
//! know, it warns. The other checks still run, so that the operator learns of all problems at once.
//!
//! `servers` compares the two servers, `keys` reads the keys as the copy would, and `connections` builds each
//! connection as the switch would. `permissions` and `events` ask whether the target would serve the clients as before.
//! On the way back, `redis` looks for what Redis lacks, and `stale` for what it has kept.

mod connections;
mod events;
mod keys;
mod permissions;
mod redis;
mod servers;
mod stale;

pub(super) use redis::{check_commands_on_redis, check_watchdog};
pub(super) use servers::{holdfast_ids, is_replica};

use super::attempt::Attempt;
use super::copy;
use super::deadlines::UnixClock;
use super::direction::Direction;
use super::error::{Error, Result, Server};
use super::names::Uses;
use super::proxy::POLL_PAUSE;
use super::record::{Operation, SEARCH_TIMEOUT};
use super::staying::Staying;
use super::watch::Watch;
use super::wire::{shown_time, within};
use crate::lock::recognition::naming::Name;
use crate::tools::cli::entry::shown;
use crate::tools::cli::system::{Uptime, now};
use keys::Survey;
use stale::Stale;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A line of the plan names at most so many items, except locks.
const LISTED_MAX: usize = 10;
const PROBLEMS_MAX: usize = 50;

/// What the checks have found.
#[derive(Default)]
struct Remarks {
    /// The lines of the plan that say what the switch will do.
    facts: Vec<String>,
    /// Those that say what may not work as before.
    warnings: Vec<String>,
    problems: Vec<Error>,
}

impl Remarks {
    fn warn(&mut self, text: impl std::fmt::Display) {
        self.warnings.push(format!("warning: {text}"));
    }

    fn refuse(&mut self, problem: Error) {
        let text = problem.to_string();
        if self.problems.len() < PROBLEMS_MAX && self.problems.iter().all(|known| known.to_string() != text) {
            self.problems.push(problem);
        }
    }

    fn has_login_problem(&self) -> bool {
        self.problems.iter().any(|problem| matches!(problem, Error::ClientLogin { .. }))
    }

    /// Takes the result of a check. After a problem, the next check gets new connections.
    async fn take<T>(&mut self, result: Result<T>, attempt: &mut Attempt<'_>) -> Result<Option<T>> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(why) if why.ends_checks() => Err(why),
            Err(problem) => {
                self.refuse(problem);
                attempt.reconnect().await.map(|()| None)
            }
        }
    }
}

/// Returns the lines of the plan, and the reasons why the switch must not happen.
pub(super) async fn run(attempt: &mut Attempt<'_>) -> (Vec<String>, Vec<Error>) {
    let mut remarks = Remarks::default();
    if let Err(why) = within(attempt.request.check_timeout(), Server::Either, run_all(attempt, &mut remarks)).await {
        remarks.problems.push(why);
    }
    ([remarks.facts, remarks.warnings].concat(), remarks.problems)
}

async fn run_all(attempt: &mut Attempt<'_>, remarks: &mut Remarks) -> Result<()> {
    let (proxy, request) = (attempt.proxy, attempt.request);
    let clock = servers::compare(attempt, remarks).await?;
    let inspect = Operation::Inspect { attempt: attempt.id, id: &proxy.id };
    remarks.take(inspect.run(&mut attempt.holdfast, request.direction).await, attempt).await?;
    remarks.take(copy::read_functions(&attempt.scope, &mut attempt.source).await, attempt).await?;
    let mut stale = match request.direction {
        Direction::ToHoldfast => None,
        Direction::ToRedis => Some(Stale::read_first_move(attempt).await?),
    };

    let mut others = start_watch(attempt, clock, remarks).await?;
    let watch_end = now() + Duration::from_millis(request.watch_ms);
    let mut staying = search_staying(attempt).await?;
    let survey = Survey::take(attempt, clock, remarks).await;
    let mut survey = remarks.take(survey, attempt).await?;
    if let Some(survey) = &survey {
        let checked = survey.check_room(&mut attempt.target, request, remarks).await;
        remarks.take(checked, attempt).await?;
    }
    if let Some(stale) = &mut stale {
        redis::check(attempt, survey.as_ref(), remarks).await?;
        let checked = stale.check(attempt, watch_end, remarks).await;
        remarks.take(checked, attempt).await?;
    }

    if let Some(watch) = &attempt.watch {
        wait_for_others(watch, watch_end, request.is_dry_run).await;
        watch.catch_up(&mut attempt.source).await?;
        watch.objections().into_iter().for_each(|problem| remarks.refuse(problem));
        staying.update(&attempt.scope, &mut attempt.source, watch.take_suspects()).await?;
        watch.foreign_locks().keys().for_each(|key| staying.doubtful.add(key));
        survey.iter_mut().for_each(|survey| survey.deadline_names.extend(watch.deadline_names()));
        let hosts = watch.other_hosts(&mut attempt.source).await?;
        others = describe_others(hosts, watch.objections().is_empty(), proxy.route.source(), remarks);
    }
    describe_plan(attempt, &others, survey.as_ref(), remarks);
    describe_staying(&staying, remarks);

    // These come last, so that they include the requests that were sent during the watch.
    let rehearsed = connections::rehearse(proxy, &mut attempt.target, request.max_pause(), remarks).await;
    remarks.take(rehearsed, attempt).await?;
    let allowed = permissions::check(proxy, &mut attempt.source, &mut attempt.target, remarks).await;
    remarks.take(allowed, attempt).await?;
    events::check(&attempt.scope, &mut attempt.source, &mut attempt.target, remarks).await
}

/// Returns what the plan says of other clients if it cannot start.
async fn start_watch(attempt: &mut Attempt<'_>, clock: UnixClock, remarks: &mut Remarks) -> Result<String> {
    match Watch::start(&attempt.scope, &mut attempt.source, clock).await {
        Err(Error::Unwatched(why)) if attempt.request.is_unchecked => return Ok(format!("not checked, because {why}")),
        started => attempt.watch = remarks.take(started, attempt).await?,
    }
    Ok("not checked".to_owned())
}

/// Only a dry run continues after the first objection, to find the others.
async fn wait_for_others(watch: &Watch, end: Uptime, is_dry_run: bool) {
    while now() < end && watch.check_writers().err().is_none_or(|why| is_dry_run && !why.ends_checks()) {
        sleep(POLL_PAUSE).await;
    }
}

async fn search_staying(attempt: &mut Attempt<'_>) -> Result<Staying> {
    if !attempt.request.selection.is_partial() {
        return Ok(Staying::default());
    }
    let slow = Error::SlowSearch(attempt.source.server, SEARCH_TIMEOUT);
    timeout(SEARCH_TIMEOUT, Staying::search(&attempt.scope, &mut attempt.source)).await.unwrap_or(Err(slow))
}

fn describe_plan(attempt: &Attempt<'_>, others: &str, survey: Option<&Survey>, remarks: &mut Remarks) {
    let Attempt { proxy, request, scope, .. } = attempt;
    let source = proxy.route.source();
    let mut facts = vec![
        format!("source: {}", proxy.route.describe(source)),
        format!("connections through the proxy: {}", proxy.gate.places().len()),
        format!("other clients of {source}: {others}"),
    ];
    if scope.is_locks_only() {
        let names = &proxy.traffic.borrow().names;
        let list_with = |wanted: Uses| {
            let named = names.iter().filter(|(_, uses)| uses.contains(wanted)).map(|(name, _)| name);
            // The helper keys and channels of Redisson would crowd out its locks.
            list(named.filter(|name| !name.starts_with(b"redisson_")).map(|name| shown(name)).collect())
        };
        let (used, since) = (list_with(Uses::NAMED), shown_time(now() - names.since));
        facts.push(format!("names in use since the proxy started {since} ago: {}", used.as_deref().unwrap_or("none")));
        facts.extend(list_with(Uses::NAMED_BEFORE_RESTART).map(|used| format!("names in use before that: {used}")));
    }
    facts.append(&mut remarks.facts);

    if let Some(survey) = survey {
        facts.push(format!("keys to move: {} ({:.1} MB)", survey.keys, survey.bytes as f64 / 1e6));
        facts.push(format!(
            "estimated pause: {} (at most {})",
            shown_time(survey.pause),
            shown_time(request.max_pause())
        ));
        survey.remark(request, remarks);
    }
    remarks.facts = facts;
}

fn describe_staying(staying: &Staying, remarks: &mut Remarks) {
    staying.problems().for_each(|problem| remarks.refuse(problem));
    if let Some(names) = staying.adopted.list() {
        remarks.warn(format_args!(
            "these locks will move, but no client of the proxy has used their names. Add --leave-lock for those of \
             another application: {names}"
        ));
    }
    if let Some(names) = staying.doubtful.list() {
        remarks.warn(format_args!("these keys may be locks or semaphores, and will not move: {names}"));
    }

    let is_data = |name: &&Name| !staying.reports(name);
    let used = list(staying.used.iter().filter(is_data).map(|name| shown(name)).collect());
    remarks.warnings.extend(used.map(|names| format!("clients also use these keys, which will not move: {names}")));
    let others = list(staying.sampled.difference(&staying.used).filter(is_data).map(|name| shown(name)).collect());
    remarks.warnings.extend(others.map(|names| format!("other keys that stay: {names}")));
}

fn describe_others(
    (hosts, includes_idle): (BTreeSet<String>, bool),
    are_harmless: bool,
    source: Server,
    remarks: &mut Remarks,
) -> String {
    if !includes_idle {
        let why = match source {
            Server::Redis => {
                "cannot be found, because Redis refuses CLIENT LIST or sees the proxy under another address"
            }
            _ => "cannot be found if it has the IP address of the proxy",
        };
        remarks.warn(format_args!("an idle client of {source} {why}. Make sure that each instance uses the proxy"));
    }
    match list(hosts) {
        Some(hosts) if are_harmless => format!("{hosts} (they have written no key that moves)"),
        Some(hosts) => hosts,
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
