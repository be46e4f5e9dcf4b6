//! The command line of `holdfast agent`. The module [`agent`] is the process.

use super::address::Address;
use super::arguments::{Servers, seconds};
use super::client::Client;
use super::outcome::{Exit, Outcome};
use crate::config::Tls;
use crate::tools::agent::{self, ListenAddress, Listener, Options, StartError};
use clap::Args;
use clap::builder::BoolishValueParser;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

pub(super) const HELP: &str = "\
Run one agent next to each application, and point the application at the --listen address. The application logs in
with its own credentials, so the agent takes no password, and its URLs must not contain a user, password or database.

Exit codes:
  0   stopped by SIGTERM or SIGINT
  64  invalid arguments, or the URLs belong to different clusters
  69  cannot listen on the address

Example:
  holdfast agent --listen 127.0.0.1:6379 --url redis://a,redis://b,redis://c";

const URL_HELP: &str = "The nodes, separated by commas: redis://HOST[:PORT], rediss://... for TLS, or unix://PATH";

#[derive(Debug, Args)]
#[command(mut_arg("urls", |arg| arg.help(URL_HELP).hide_default_value(true)))]
#[command(mut_arg("password_file", |arg| arg.hide(true)))]
#[command(mut_arg("cacert", |arg| arg.env("HOLDFAST_AGENT_CACERT")))]
#[command(mut_arg("cert", |arg| arg.env("HOLDFAST_AGENT_CERT")), mut_arg("key", |arg| arg.env("HOLDFAST_AGENT_KEY")))]
pub(super) struct AgentArguments {
    #[arg(help = "The address that the application connects to: IP:PORT or unix://PATH. Can be repeated")]
    #[arg(long, value_name = "ADDRESS", env = "HOLDFAST_AGENT_LISTEN", value_delimiter = ',')]
    #[arg(default_value = "127.0.0.1:6379")]
    listen: Vec<ListenAddress>,
    /// Allow a --listen address that other machines can reach. Their connections are accepted only if the servers
    /// require a password
    #[arg(long, env = "HOLDFAST_AGENT_ALLOW_REMOTE_CLIENTS", value_parser = BoolishValueParser::new())]
    allow_remote_clients: bool,
    /// How long a request that has not run waits for a leader. Keep it just below the client's own timeout
    #[arg(long, value_name = "SECONDS", env = "HOLDFAST_AGENT_REQUEST_TIMEOUT", value_parser = seconds)]
    #[arg(default_value = "2.5")]
    request_timeout: Duration,
    /// How long a request that is not blocked waits for its reply, and how long a connection stays open without a
    /// leader. Idle connections of Redisson stay open. It should not exceed lock-session-timeout
    #[arg(long, value_name = "SECONDS", env = "HOLDFAST_AGENT_CONNECTION_TIMEOUT", value_parser = seconds)]
    #[arg(default_value = "10")]
    connection_timeout: Duration,
    /// Resubscribe after a leader crash instead of disconnecting subscribers. They may miss messages. Unsafe for a
    /// lock that is a subscription, such as portalocker's RedisLock: it can get two holders
    #[arg(long, env = "HOLDFAST_AGENT_RESTORE_SUBSCRIPTIONS", value_parser = BoolishValueParser::new())]
    restore_subscriptions: bool,
    /// After SIGTERM, keep serving for up to this long, until all clients have disconnected. A second signal ends the
    /// wait
    #[arg(long, value_name = "SECONDS", env = "HOLDFAST_AGENT_WAIT_FOR_CLIENTS", value_parser = seconds)]
    #[arg(default_value = "0")]
    wait_for_clients: Duration,
    /// Serve /healthz, /readyz and /metrics on this port, without a password
    #[arg(long, value_name = "PORT", env = "HOLDFAST_AGENT_HTTP_PORT")]
    http_port: Option<u16>,
    /// The address for --http-port. `::` listens on all addresses of IPv4 and IPv6
    #[arg(long, value_name = "IP", env = "HOLDFAST_AGENT_HTTP_BIND", default_value = "127.0.0.1")]
    http_bind: IpAddr,
    #[command(flatten)]
    servers: Servers,
}

pub(super) async fn run(arguments: AgentArguments) -> Result<Outcome, Outcome> {
    let AgentArguments { listen, request_timeout, connection_timeout, servers, .. } = arguments;
    let unusable = |error| Exit::Unavailable.because(format_args!("cannot use the sockets of systemd: {error}"));
    let (inherited, their_addresses) = Listener::inherit().map_err(unusable)?;
    let listen = if inherited.is_empty() { listen } else { their_addresses };
    let (addresses, tls) = Client::new(&servers)?.into_parts();
    let has_login = |address: Address| address.user.is_some() || address.password.is_some() || address.db != 0;
    if servers.password_file.is_some() || servers.urls.iter().flat_map(|url| Address::parse(url)).any(has_login) {
        return Err(Exit::Usage
            .because("the agent has no user, password or database: configure them in the application instead"));
    }
    if let Some(open) = listen.iter().find(|address| !address.is_local() && !arguments.allow_remote_clients) {
        return Err(Exit::Usage.because(format_args!(
            "other machines can reach {open}, and the servers see only the address of the agent. Listen on 127.0.0.1, \
             or add --allow-remote-clients and set a password on the servers"
        )));
    }
    if request_timeout.is_zero() || connection_timeout.is_zero() {
        return Err(Exit::Usage.because("--request-timeout and --connection-timeout must be above 0"));
    }
    let nodes: Vec<_> = addresses.into_iter().map(|address| address.socket).collect();
    if let Some(own) = nodes.iter().find(|node| listen.iter().any(|own| own.to_string() == node.to_string())) {
        return Err(Exit::Usage
            .because(format_args!("{own} is the address of the agent: set --url to the addresses of the nodes")));
    }
    let http = arguments.http_port.filter(|port| *port != 0).map(|port| SocketAddr::new(arguments.http_bind, port));
    let options = Options {
        listen,
        nodes,
        tls: Tls { ca_cert_file: servers.cacert, cert_file: servers.cert, key_file: servers.key, ..Tls::default() },
        restores_subscriptions: arguments.restore_subscriptions,
        wait_for_clients: arguments.wait_for_clients,
        request_timeout,
        connection_timeout,
        http,
    };
    match agent::run(options, tls, inherited).await {
        Ok(()) => Ok(Outcome::default()),
        Err(StartError::SeparateServers([one, other])) => Err(Exit::Usage.because(format_args!(
            "{one} and {other} share no locks, because they are not nodes of one cluster. Correct --url or HOLDFAST_URL"
        ))),
        Err(StartError::Other(error)) => Err(Exit::Unavailable.because(error)),
    }
}
