//! Repeats the steps of a subcommand that waits for nodes, DNS or a leader.

use super::POLL_PAUSE;
use crate::tools::cli::console::Progress;
use crate::tools::cli::outcome::{Exit, Outcome};
use crate::tools::cli::system::now;
use std::time::Duration;
use tokio::time::sleep;

/// Why an attempt has not completed the work.
pub(super) enum Unfinished {
    /// A later attempt may. Otherwise the subcommand ends with this outcome.
    Waiting(Outcome),
    Failed(Outcome),
}

impl From<Outcome> for Unfinished {
    /// Waiting corrects neither the command line nor a password.
    fn from(outcome: Outcome) -> Self {
        let is_final = [Exit::Usage, Exit::NoPermission].iter().any(|exit| *exit as u8 == outcome.code);
        if is_final { Self::Failed(outcome) } else { Self::Waiting(outcome) }
    }
}

/// Makes attempts until one succeeds or fails for good. None begins after `limit`. Shows why it waits.
pub(super) async fn retry<T>(
    limit: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T, Unfinished>,
) -> Result<T, Outcome> {
    let (mut progress, give_up_at) = (Progress::new(), now() + limit);
    loop {
        match attempt().await {
            Ok(result) => return Ok(result),
            Err(Unfinished::Failed(outcome)) => return Err(outcome),
            Err(Unfinished::Waiting(outcome)) if now() >= give_up_at => return Err(outcome),
            Err(Unfinished::Waiting(outcome)) => {
                let reason = outcome.errors.lines().next().unwrap_or_default();
                progress.show(format_args!("waiting: {}", reason.trim_start_matches("holdfast: ")));
            }
        }
        sleep(POLL_PAUSE).await;
    }
}
