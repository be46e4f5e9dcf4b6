//! `holdfast migrate`: moves an application from a single Redis to holdfast, or back, while it runs. The clients leave
//! the *source* for the *target*.
//!
//! All clients pass through one `proxy`. For the switch it holds their requests, copies the keys with ordinary
//! commands, writes a marker to holdfast, and continues each connection on the target. It reaches holdfast through an
//! embedded agent, and the server takes no part in this protocol. **Each reply of the source precedes the copy, and
//! each request to the target follows the marker**, so no moment has two servers. A proxy that starts cancels a running
//! attempt and reads the marker before it relays, so no crash leads a client back to the source. holdfast has the
//! marker in each `direction`, because Redis may lose a write that it has acknowledged.
//!
//! - **The proxy:** `process` has its options, ports and signals, and `steering` decides which server the clients use.
//!   `failover` follows the primary of Redis.
//! - **Relaying:** each client has a `relay`, which follows its `session` and notes its `traffic`, with `samples` of
//!   the requests, the `names` of their keys, and the `prefixes` that their scripts receive. The `gate` tells all
//!   relays how far the switch has come. `servers` opens each `wire`.
//! - **The command:** `switch` and the proxy meet in the `record`, a hash on holdfast that also has the marker.
//! - **Which keys move:** the `scope` of an attempt is the operator's `selection` with those names. `staying` finds the
//!   other keys that the clients need, and `owners` the values that suggest a lock.
//! - **An attempt to switch:** `attempt` runs the `check`, and then the `pause`. `watch` looks for clients that bypass
//!   the proxy, in the `writes` that MONITOR shows. `leases` adds the pause to each TTL, which it cannot do for
//!   `deadlines` in values. `scan` finds the keys and keeps a `tally`, `listing` says whether the pause must scan
//!   again, and `copy` moves the keys. `error` has each reason for a refusal, with `examples` of its keys.

mod attempt;
mod check;
mod copy;
mod deadlines;
mod direction;
mod error;
mod examples;
mod failover;
mod gate;
mod leases;
mod listing;
mod names;
mod owners;
mod pause;
mod prefixes;
mod process;
mod proxy;
mod record;
mod relay;
mod samples;
mod scan;
mod scope;
mod selection;
mod servers;
mod session;
mod staying;
mod steering;
mod switch;
mod tally;
mod traffic;
mod watch;
mod wire;
mod writes;

use super::arguments::Servers;
use super::outcome::Outcome;
use clap::Args;
use tokio::task::LocalSet;

pub(super) const HELP: &str = "\
Start one proxy, deploy the application with its address, and then switch. --url names holdfast, with the login of an
administrator. To move back to Redis, start the proxy with --to in place of --from.

Exit codes:
  0   success
  1   the switch was refused or cancelled, and the clients continue where they were
  64  invalid arguments
  69  holdfast or the proxy is not reachable, or the proxy cannot listen
  77  wrong password, or permission denied

Example:
  holdfast migrate proxy --listen 0.0.0.0:6379 --from rediss://old-redis --url rediss://a,b,c
  holdfast migrate switch --url rediss://a,b,c --locks-only --dry-run
  holdfast migrate switch --url rediss://a,b,c --locks-only";

#[derive(Debug, Args)]
pub(super) struct MigrateArguments {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    servers: Servers,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Relay clients to one server until the switch, and to the other one after it
    Proxy(Box<process::ProxyArguments>),
    /// Pause the clients of the proxy, copy the keys, and continue their connections on the other server
    Switch(switch::SwitchArguments),
    /// Remove the registration of a proxy that has crashed. Make sure first that its process has ended
    Forget {
        /// The name of the proxy, as `holdfast migrate switch` shows it
        name: String,
    },
}

pub(super) async fn run(MigrateArguments { action, servers }: MigrateArguments) -> Result<Outcome, Outcome> {
    match action {
        Action::Proxy(arguments) => LocalSet::new().run_until(process::run(*arguments, servers)).await,
        Action::Switch(arguments) => switch::run(arguments, &servers).await,
        Action::Forget { name } => switch::forget(&name, &servers).await,
    }
}
