//! `holdfast migrate switch` and `forget`. The proxy does the work, so this process may end at any time: without
//! its confirmation nothing happens, and after it the proxy needs nothing more.

use super::direction::Direction;
use super::proxy::POLL_PAUSE;
use super::record::{Operation, RECORD_KEY, Record, Report, Request, random_id};
use super::selection::{KnownLocks, Selection};
use super::wire::shown_time;
use crate::base::limits::{CLI_LIST_TIMEOUT, CLI_SERVER_TIMEOUT, CLI_SURVEY_TIME};
use crate::tools::cli::arguments::{Servers, seconds};
use crate::tools::cli::client::{Client, Timing};
use crate::tools::cli::connection::Request as Words;
use crate::tools::cli::console;
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::system::now;
use clap::Args;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;
use tokio::select;
use tokio::time::sleep;

const PAUSE_MIN: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(super) struct SwitchArguments {
    /// Only check, and show the keys, the other clients and an estimate of the pause
    #[arg(long)]
    dry_run: bool,
    /// Move only the keys whose names the clients of the proxy use, each key with the format of a lock, and their
    /// helper keys, such as fencing counters
    #[arg(long)]
    locks_only: bool,
    /// Move only the keys that match this pattern, such as 'lock:*', or add them to --locks-only. Can be repeated
    #[arg(long = "match", value_name = "PATTERN")]
    matched: Vec<OsString>,
    /// Leave the keys behind that match this pattern, such as 'cache:*'. The switch still refuses to leave a key
    /// that is known to be a held lock. Can be repeated
    #[arg(long, value_name = "PATTERN")]
    skip: Vec<OsString>,
    /// Leave the keys of other clients behind, even held locks and their helper keys. A pattern with a wildcard never
    /// applies to a name that the clients of the proxy use. Can be repeated
    #[arg(long, value_name = "PATTERN")]
    leave_lock: Vec<OsString>,
    /// On the way back: delete the keys on Redis that the dry run lists as stale
    #[arg(long)]
    delete_stale: bool,
    /// On the way back: accept a Redis that evicts keys, and so may give a lock a second holder when it is full
    #[arg(long)]
    allow_eviction: bool,
    /// Cancel the switch if the pause would take longer. Keep it below the timeout of your clients. Each TTL
    /// grows by this time
    #[arg(long, value_name = "TIME", value_parser = seconds, default_value = "2")]
    max_pause: Duration,
    /// How long to watch for clients that do not use the proxy
    #[arg(long, value_name = "TIME", value_parser = seconds, default_value = "5")]
    watch: Duration,
    /// Switch even if the server has no MONITOR, so that such clients cannot be found
    #[arg(long)]
    unchecked: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl SwitchArguments {
    fn request(&self, direction: Direction) -> Result<Request, Outcome> {
        if direction == Direction::ToHoldfast && (self.delete_stale || self.allow_eviction) {
            return Err(
                Exit::Usage.because("--delete-stale and --allow-eviction need a proxy that was started with --to")
            );
        }
        let bytes = |patterns: &[OsString]| patterns.iter().map(|pattern| pattern.as_bytes().to_vec()).collect();
        let selection = Selection {
            matched: bytes(&self.matched),
            skipped: bytes(&self.skip),
            left_locks: bytes(&self.leave_lock),
            locks: self.locks_only.then(KnownLocks::default),
        };
        Ok(Request {
            direction,
            selection,
            max_pause_ms: self.max_pause.as_millis() as u64,
            watch_ms: self.watch.as_millis() as u64,
            is_dry_run: self.dry_run,
            is_unchecked: self.unchecked,
            deletes_stale: self.delete_stale,
            allows_eviction: self.allow_eviction,
        })
    }
}

struct Command {
    client: Client,
    attempt: String,
    /// That of the proxy, once the record has shown it.
    direction: Direction,
}

pub(super) async fn run(arguments: SwitchArguments, servers: &Servers) -> Result<Outcome, Outcome> {
    if arguments.max_pause < PAUSE_MIN {
        return Err(Exit::Usage.because("--max-pause must be at least 100ms"));
    }
    let mut command = Command::connect(servers).await?;
    let record = command.read().await?;
    if let Some(done) = Direction::BOTH.into_iter().find(|it| record.has_marker(*it) && record.proxies().is_empty()) {
        let option = if done == Direction::ToHoldfast { "--to" } else { "--from" };
        return Ok(Outcome::with_output(format!(
            "The clients of the proxy have already moved to {}. To move them to {} again, start a proxy with \
             {option}.\n",
            done.target(),
            done.source()
        )));
    }
    let (direction, proxy) = sole_proxy(&record)?;
    let (request, target) = (arguments.request(direction)?, direction.target());
    command.direction = direction;

    let plan = command.check(&proxy, &request, arguments.watch).await?;
    if request.is_dry_run {
        return Ok(Outcome::with_output(format!("{plan}The checks have passed. This dry run has changed nothing.\n")));
    }
    console::write(&plan);
    if let Err(refusal) = if arguments.yes { Ok(()) } else { console::confirm(&format!("Switch to {target}?")) } {
        command.finish().await?;
        return Err(refusal);
    }

    console::note("pausing the clients, and copying the keys");
    let unknown = "run this command again to see whether the switch has happened";
    let (record, silence) = command.commit(&request).await.map_err(|it| it.with_message(unknown))?;
    let summary = match record.report(&command.attempt) {
        Some(Report::Switched { keys, connections, pause_ms }) => {
            format!(" {keys} keys and {connections} connections in a pause of {pause_ms} ms")
        }
        _ if record.is_committed() => String::new(),
        _ => return Err(command.failure(&record, &proxy, silence)),
    };
    let address = if direction == Direction::ToHoldfast { "holdfast or of its agent" } else { "Redis" };
    Ok(Outcome::with_output(format!(
        "Switched{summary}: the clients of the proxy now use {target}.\nDeploy the address of {address} whenever you \
         like, and then stop the proxy.\n"
    )))
}

fn names_of(proxies: &[(Direction, String)]) -> String {
    Vec::from_iter(proxies.iter().map(|(_, name)| name.as_str())).join(", ")
}

fn sole_proxy(record: &Record) -> Result<(Direction, String), Outcome> {
    match &record.proxies()[..] {
        [proxy] => Ok(proxy.clone()),
        [] => Err(Exit::Unavailable.because("no proxy is registered: start `holdfast migrate proxy` with this --url")),
        all => Err(Exit::NOT_DONE
            .because(format_args!("all clients must use one proxy, but several are registered: {}", names_of(all)))
            .with_message("stop the others. If one has crashed, remove it with `holdfast migrate forget NAME`")),
    }
}

pub(super) async fn forget(name: &str, servers: &Servers) -> Result<Outcome, Outcome> {
    let mut command = Command::connect(servers).await?;
    let proxies = command.read().await?.proxies();
    if !proxies.iter().any(|(_, known)| known == name) {
        return Err(Exit::NOT_DONE.because(format_args!("no such proxy is registered, only [{}]", names_of(&proxies))));
    }
    command.run(Operation::Forget { name }).await?;
    Ok(Outcome::with_output(format!("Removed the proxy {name}.\n")))
}

impl Command {
    async fn connect(servers: &Servers) -> Result<Self, Outcome> {
        let mut client = Client::new(servers)?.without_database();
        client.compare_addresses(CLI_SURVEY_TIME).await?;
        Ok(Self { client, attempt: random_id(), direction: Direction::ToHoldfast })
    }

    async fn ask(&mut self, words: Words) -> Result<Record, Outcome> {
        // Another node is asked soon, because the clients may be paused meanwhile.
        let timing = Timing { patience: Duration::from_secs(1), ..Timing::of_operator() };
        let answer = self.client.ask(|| words.clone(), timing).await?;
        Record::of(&answer.reply, self.direction).map_err(|why| Exit::NOT_DONE.because(why))
    }

    async fn run(&mut self, operation: Operation<'_>) -> Result<Record, Outcome> {
        self.ask(operation.words(self.direction)).await
    }

    async fn read(&mut self) -> Result<Record, Outcome> {
        self.ask(vec![b"HGETALL".to_vec(), RECORD_KEY.to_vec()]).await
    }

    /// Cancels the attempt, unless it has committed.
    async fn finish(&mut self) -> Result<Record, Outcome> {
        self.ask(Operation::Finish { attempt: &self.attempt }.words(self.direction)).await
    }

    /// Reads the record until it `is_done`. `None` after the `limit`.
    async fn wait(&mut self, limit: Duration, is_done: impl Fn(&Record) -> bool) -> Result<Option<Record>, Outcome> {
        let end = now() + limit;
        loop {
            let record = self.read().await?;
            if is_done(&record) {
                return Ok(Some(record));
            }
            if now() > end {
                return Ok(None);
            }
            sleep(POLL_PAUSE / 2).await;
        }
    }

    /// Returns the text of the plan.
    async fn check(&mut self, proxy: &str, request: &Request, watch: Duration) -> Result<String, Outcome> {
        let attempt = self.attempt.clone();
        let is_over = |record: &Record| record.attempt() != Some(&attempt);
        // The proxy would not react before it has deleted such a copy.
        self.wait(CLI_LIST_TIMEOUT, |record| record.abandoned_copy().is_none()).await?;
        self.run(Operation::Request { attempt: &attempt, request }).await?;
        let mut record = self.wait(CLI_SERVER_TIMEOUT, |it| is_over(it) || it.report(&attempt).is_some()).await?;

        if record.is_some() {
            console::note(format_args!(
                "the proxy {proxy} checks both servers, and watches {} for {}",
                self.direction.source(),
                shown_time(watch)
            ));
            let has_result = |record: &Record| is_over(record) || record.report(&attempt) != Some(Report::Checking);
            record = self.wait(request.check_timeout() + CLI_SERVER_TIMEOUT, has_result).await?;
        }
        if let Some(Report::Checked(lines)) = record.as_ref().and_then(|record| record.report(&attempt)) {
            return Ok(text_of(&lines));
        }
        let last = self.finish().await?;
        Err(self.failure(&last, proxy, record.is_none()))
    }

    /// Returns the record when the attempt has ended, and whether that is because the proxy was silent.
    async fn commit(&mut self, request: &Request) -> Result<(Record, bool), Outcome> {
        let attempt = self.attempt.clone();
        let confirm = async {
            self.run(Operation::Confirm { attempt: &attempt }).await?;
            let limit = request.prepare_timeout() + request.max_pause() + CLI_LIST_TIMEOUT;
            self.wait(limit, |record| record.attempt() != Some(&attempt)).await
        };
        let is_silent = select! {
            ended = confirm => ended?.is_none(),
            _ = tokio::signal::ctrl_c() => false,
        };
        let record = self.finish().await?;

        // The outcome is certain now. The proxy reports the details a moment later, and deletes a failed copy.
        let is_complete = |record: &Record| {
            let has_result = matches!(record.report(&attempt), Some(Report::Switched { .. } | Report::Failed { .. }));
            has_result && record.abandoned_copy().is_none()
        };
        let limit = if is_silent { Duration::ZERO } else { CLI_SERVER_TIMEOUT };
        Ok((self.wait(limit, is_complete).await.ok().flatten().unwrap_or(record), is_silent))
    }

    fn failure(&self, record: &Record, proxy: &str, is_silent: bool) -> Outcome {
        let outcome = match record.report(&self.attempt) {
            _ if record.is_committed() => return Exit::NOT_DONE.because("another switch has moved the clients"),
            Some(Report::Failed { plan, reasons }) => {
                let mut outcome = Outcome::silent(Exit::NOT_DONE as u8);
                outcome.output = text_of(&plan);
                reasons.iter().fold(outcome, Outcome::with_message)
            }
            _ if is_silent => Exit::Unavailable.because(format_args!("the proxy {proxy} does not answer: see its log")),
            _ => Exit::NOT_DONE.because("the switch was interrupted, or a proxy or another switch has started"),
        };
        outcome.with_message(format_args!("nothing has moved, and the clients continue on {}", self.direction.source()))
    }
}

fn text_of(lines: &[String]) -> String {
    lines.iter().flat_map(|line| [line, "\n"]).collect()
}
