//! `holdfast migrate switch` and `forget`. The proxy does the work, so this process may end at any time: without
//! its confirmation nothing happens, and after it the proxy needs nothing more.

use super::proxy::POLL_PAUSE;
use super::record::{Operation, RECORD_KEY, Record, Report, Request, random_id};
use super::selection::Selection;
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
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;
use tokio::select;
use tokio::time::sleep;

const PAUSE_MIN: Duration = Duration::from_millis(100);
const ON_REDIS: &str = "nothing has moved, and the clients continue on Redis";

#[derive(Debug, Args)]
pub(super) struct SwitchArguments {
    /// Only check, and show the keys, the other clients and an estimate of the pause
    #[arg(long)]
    dry_run: bool,
    /// Move only the keys that match this pattern, such as 'lock:*'. Can be repeated
    #[arg(long = "match", value_name = "PATTERN")]
    matched: Vec<OsString>,
    /// Leave the keys behind that match this pattern, such as 'cache:*'. Can be repeated
    #[arg(long, value_name = "PATTERN")]
    skip: Vec<OsString>,
    /// Cancel the switch if the pause would take longer. Keep it below the timeout of your clients. Each TTL
    /// grows by this time
    #[arg(long, value_name = "TIME", value_parser = seconds, default_value = "2")]
    max_pause: Duration,
    /// How long to watch Redis for clients that do not use the proxy
    #[arg(long, value_name = "TIME", value_parser = seconds, default_value = "5")]
    watch: Duration,
    /// Switch even if Redis has no MONITOR, so that such clients cannot be found
    #[arg(long)]
    unchecked: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

struct Command {
    client: Client,
    attempt: String,
}

pub(super) async fn run(arguments: SwitchArguments, servers: &Servers) -> Result<Outcome, Outcome> {
    if arguments.max_pause < PAUSE_MIN {
        return Err(Exit::Usage.because("--max-pause must be at least 100ms"));
    }
    let bytes = |patterns: Vec<OsString>| patterns.into_iter().map(OsString::into_vec).collect();
    let request = Request {
        selection: Selection { matched: bytes(arguments.matched), skipped: bytes(arguments.skip) },
        max_pause_ms: arguments.max_pause.as_millis() as u64,
        watch_ms: arguments.watch.as_millis() as u64,
        is_dry_run: arguments.dry_run,
        is_unchecked: arguments.unchecked,
    };
    let mut command = Command::connect(servers).await?;
    let record = command.read().await?;
    if record.is_committed() {
        return Ok(Outcome::with_output("The clients of the proxy have already moved to holdfast.\n".to_owned()));
    }
    let proxy = sole_proxy(&record)?;

    let plan = command.check(&proxy, &request, arguments.watch).await?;
    if request.is_dry_run {
        return Ok(Outcome::with_output(format!("{plan}The checks have passed. This dry run has changed nothing.\n")));
    }
    console::write(&plan);
    if let Err(refusal) = if arguments.yes { Ok(()) } else { console::confirm("Switch to holdfast? There is no undo.") }
    {
        command.finish().await?;
        return Err(refusal);
    }

    console::note("pausing the clients, and copying the keys");
    let unknown = "run this command again to see whether the switch has happened";
    let (record, silence) = command.commit(arguments.max_pause).await.map_err(|it| it.with_message(unknown))?;
    let summary = match record.report(&command.attempt) {
        Some(Report::Switched { keys, connections, pause_ms }) => {
            format!(" {keys} keys and {connections} connections in a pause of {pause_ms} ms")
        }
        _ if record.is_committed() => String::new(),
        _ => return Err(command.failure(&record, &proxy, silence)),
    };
    Ok(Outcome::with_output(format!(
        "Switched{summary}: the clients of the proxy now use holdfast.\nDeploy the address of holdfast or of its agent \
         whenever you like, and then stop the proxy.\n"
    )))
}

fn sole_proxy(record: &Record) -> Result<String, Outcome> {
    match &record.proxy_names()[..] {
        [name] => Ok(name.clone()),
        [] => Err(Exit::Unavailable.because("no proxy is registered: start `holdfast migrate proxy` with this --url")),
        names => Err(Exit::NOT_DONE
            .because(format_args!("all clients must use one proxy, but several are registered: {}", names.join(", ")))
            .with_message("stop the others. If one has crashed, remove it with `holdfast migrate forget NAME`")),
    }
}

pub(super) async fn forget(name: &str, servers: &Servers) -> Result<Outcome, Outcome> {
    let mut command = Command::connect(servers).await?;
    let names = command.read().await?.proxy_names();
    if !names.iter().any(|known| known == name) {
        return Err(Exit::NOT_DONE.because(format_args!("no such proxy is registered, only [{}]", names.join(", "))));
    }
    command.ask(Operation::Forget { name }.words()).await?;
    Ok(Outcome::with_output(format!("Removed the proxy {name}.\n")))
}

impl Command {
    async fn connect(servers: &Servers) -> Result<Self, Outcome> {
        let mut client = Client::new(servers)?.without_database();
        client.compare_addresses(CLI_SURVEY_TIME).await?;
        Ok(Self { client, attempt: random_id() })
    }

    async fn ask(&mut self, words: Words) -> Result<Record, Outcome> {
        // Another node is asked soon, because the clients may be paused meanwhile.
        let timing = Timing { patience: Duration::from_secs(1), ..Timing::of_operator() };
        let answer = self.client.ask(|| words.clone(), timing).await?;
        Record::of(&answer.reply).map_err(|why| Exit::NOT_DONE.because(why))
    }

    async fn read(&mut self) -> Result<Record, Outcome> {
        self.ask(vec![b"HGETALL".to_vec(), RECORD_KEY.to_vec()]).await
    }

    /// Cancels the attempt, unless it has committed.
    async fn finish(&mut self) -> Result<Record, Outcome> {
        self.ask(Operation::Finish { attempt: &self.attempt }.words()).await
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
        self.wait(CLI_LIST_TIMEOUT, |record| !record.has_abandoned_copy()).await?;
        self.ask(Operation::Request { attempt: &attempt, request }.words()).await?;
        let mut record = self.wait(CLI_SERVER_TIMEOUT, |it| is_over(it) || it.report(&attempt).is_some()).await?;

        if record.is_some() {
            console::note(format_args!(
                "the proxy {proxy} checks both servers, and watches Redis for {}",
                shown_time(watch)
            ));
            let has_result = |record: &Record| is_over(record) || record.report(&attempt) != Some(Report::Checking);
            record = self.wait(request.check_timeout() + CLI_SERVER_TIMEOUT, has_result).await?;
        }
        if let Some(Report::Checked(lines)) = record.as_ref().and_then(|record| record.report(&attempt)) {
            return Ok(lines.iter().flat_map(|line| [line, "\n"]).collect());
        }
        let last = self.finish().await?;
        Err(self.failure(&last, proxy, record.is_none()))
    }

    /// Returns the record when the attempt has ended, and whether that is because the proxy was silent.
    async fn commit(&mut self, max_pause: Duration) -> Result<(Record, bool), Outcome> {
        let attempt = self.attempt.clone();
        let confirm = async {
            self.ask(Operation::Confirm { attempt: &attempt }.words()).await?;
            self.wait(max_pause + 2 * CLI_LIST_TIMEOUT, |record| record.attempt() != Some(&attempt)).await
        };
        let is_silent = select! {
            ended = confirm => ended?.is_none(),
            _ = tokio::signal::ctrl_c() => false,
        };
        let record = self.finish().await?;

        // The outcome is certain now. The proxy reports the details a moment later, and deletes a failed copy.
        let is_complete = |record: &Record| {
            let has_result = matches!(record.report(&attempt), Some(Report::Switched { .. } | Report::Failed(_)));
            has_result && !record.has_abandoned_copy()
        };
        let limit = if is_silent { Duration::ZERO } else { CLI_SERVER_TIMEOUT };
        Ok((self.wait(limit, is_complete).await.ok().flatten().unwrap_or(record), is_silent))
    }

    fn failure(&self, record: &Record, proxy: &str, is_silent: bool) -> Outcome {
        let outcome = match record.report(&self.attempt) {
            _ if record.is_committed() => return Exit::NOT_DONE.because("another switch has moved the clients"),
            Some(Report::Failed(why)) => Exit::NOT_DONE.because(why),
            _ if is_silent => Exit::Unavailable.because(format_args!("the proxy {proxy} does not answer: see its log")),
            _ => Exit::NOT_DONE.because("the switch was interrupted, or a proxy or another switch has started"),
        };
        outcome.with_message(ON_REDIS)
    }
}
