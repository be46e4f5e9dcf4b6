//! [`Direction`]: which of the two servers the clients leave.

use super::error::Server;
use borsh::{BorshDeserialize, BorshSerialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(super) enum Direction {
    ToHoldfast,
    ToRedis,
}

impl Direction {
    pub(super) const BOTH: [Self; 2] = [Self::ToHoldfast, Self::ToRedis];

    pub(super) fn source(self) -> Server {
        self.opposite().target()
    }

    pub(super) fn target(self) -> Server {
        match self {
            Self::ToHoldfast => Server::Holdfast,
            Self::ToRedis => Server::Redis,
        }
    }

    pub(super) fn opposite(self) -> Self {
        match self {
            Self::ToHoldfast => Self::ToRedis,
            Self::ToRedis => Self::ToHoldfast,
        }
    }

    /// The field of the record that has the marker of such a move.
    pub(super) fn marker_field(self) -> &'static str {
        match self {
            Self::ToHoldfast => "committed",
            Self::ToRedis => "returned",
        }
    }

    /// How the fields of the record begin that register such a proxy.
    pub(super) fn proxy_prefix(self) -> &'static str {
        match self {
            Self::ToHoldfast => "proxy:",
            Self::ToRedis => "back-proxy:",
        }
    }
}
