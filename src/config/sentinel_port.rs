//! [`SentinelPort`]: the line of `INFO nodes` by which a subcommand finds the port that manages the cluster.

use super::Config;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SentinelPort {
    /// On which the node listens; 0 means none.
    pub(crate) port: u16,
    /// Its distance from the port for clients. It also holds for an announced port.
    pub(crate) offset: i32,
    pub(crate) uses_tls: bool,
}

impl SentinelPort {
    pub(crate) const INFO_FIELD: &str = "nodes_sentinel";

    pub(crate) fn of(config: &Config) -> Self {
        let port = config.sentinel_port();
        Self { port, offset: i32::from(port) - i32::from(config.main_port()), uses_tls: config.sentinel_uses_tls() }
    }

    pub(crate) fn to_info(self) -> String {
        format!("{}:port={},offset={},tls={}\r\n", Self::INFO_FIELD, self.port, self.offset, u8::from(self.uses_tls))
    }

    /// Reads the value of that line.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let value = |name: &str| text.split(',').find_map(|field| field.strip_prefix(name));
        let (port, offset) = (value("port=")?.parse().ok()?, value("offset=")?.parse().ok()?);
        Some(Self { port, offset, uses_tls: value("tls=")? == "1" })
    }
}
