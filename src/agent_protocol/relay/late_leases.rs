//! Keeps the lease of Redisson running while its reply is late.
//!
//! A lease begins when the server runs a request, but Redisson counts from the reply. With its default timeout, it
//! accepts no reply after three seconds, and repeats a renewal meanwhile. With a long timeout, it would begin to work
//! under a lock that has expired, and a hanging disk would stop its watchdog. So the relay sends requests of its own:
//!
//! - While a request that takes or renews a lock has no reply, it extends the holds that this request names.
//! - It withholds a late grant until a further extension has confirmed the hold. If that has ended, the client gets a
//!   refusal, and tries again by itself.
//!
//! An extension only lengthens the lease of an owner that still has its lock, so it is harmless after any request.

use super::giving_up::UNKNOWN_OUTCOME;
use super::requests::Request;
use super::{ClientRelay, Phase};
use crate::agent_protocol::control::write_request;
use crate::agent_protocol::frame::{CloseReason, ReplyFlags};
use crate::base::time::Millis;
use crate::lock::format::redisson::is_redisson_owner;
use crate::protocol::request::Argv;

/// The default timeout of Redisson.
const LATE_MS: i64 = 3000;

/// Gets the keys and arguments of Redisson's request. Returns 1 if one of its owners has one of its locks.
const EXTENSION: &[u8] = b"-- holdfast agent: extends a lease whose reply is late
local is_named, is_held = {}, 0
for i = 2, #ARGV do is_named[ARGV[i]] = true end
for _, key in ipairs(KEYS) do
  for _, owner in ipairs(redis.call('type', key).ok == 'hash' and redis.call('hkeys', key) or {}) do
    if is_named[owner] then
      is_held = 1
      redis.call('pexpire', key, ARGV[1], 'GT')
      local name = key:find('{', 1, true) and key or '{' .. key .. '}'
      for n = 1, redis.call('hexists', key, 'mode') * redis.call('hget', key, owner) do
        redis.call('pexpire', name .. ':' .. owner .. ':rwlock_timeout:' .. n, ARGV[1], 'GT')
      end
    end
  end
end
return is_held";

/// A script of Redisson whose first argument is a lease.
struct LeaseRequest {
    lease_ms: i64,
    /// Its owner is where the scripts that take a lock have it.
    may_acquire: bool,
    extension: Vec<u8>,
}

impl LeaseRequest {
    fn of(argv: Argv<'_>) -> Option<Self> {
        let number = |word: &[u8]| str::from_utf8(word).ok()?.parse::<u32>().ok();
        let [b"EVAL" | b"EVALSHA", _script, key_count, rest @ ..] = argv else { return None };
        let [lease, args @ ..] = rest.get(number(key_count)? as usize..)? else { return None };

        // A release has its message there, which is 0 or 1.
        let lease_ms = number(lease).filter(|ms| *ms > 1)?.into();
        let position = args.iter().take(2).position(|arg| is_redisson_owner(arg))?;

        let mut extension = Vec::new();
        write_request(&mut extension, &[&[b"EVAL", EXTENSION], &argv[2..]].concat());
        Some(Self { lease_ms, may_acquire: position == 0, extension })
    }
}

/// The refusal that corresponds to `reply`, if that is a grant. A fenced lock also returns its token.
fn refusal_of(reply: &[u8]) -> Option<&'static [u8]> {
    match reply {
        b"$-1\r\n" | b"_\r\n" => Some(b":0\r\n"),
        _ => reply.starts_with(b"*2\r\n:-1\r\n").then_some(b"*2\r\n:0\r\n:-1\r\n"),
    }
}

/// A grant that waits for the reply to the last open request. Further requests of the client wait with it.
pub(super) struct WithheldGrant {
    grant: Vec<u8>,
    refusal: &'static [u8],
    attempt: LeaseRequest,
    /// When the client sent its request.
    arrived: Millis,
    /// When the last confirmation was asked for.
    asked: Millis,
}

impl ClientRelay {
    /// Sends the next extension if it is due.
    pub(super) fn extend_awaited_lease(&mut self, now: Millis) {
        let is_due = self.requests.iter().next_back().is_some_and(|newest| now.since(newest.arrived) >= LATE_MS);
        if self.phase == Phase::Serving
            && is_due
            && let Some(oldest) = self.requests.iter().next()
            && self.may_extend(oldest, 1, now)
            && let Some(request) = oldest.read(LeaseRequest::of)
        {
            self.requests.push_own(request.extension, now);
            self.advance(now);
        }
    }

    /// `request` has got `reply`, and is no longer open. Returns whether the client must not get that reply as it is.
    #[inline]
    pub(super) fn intercept(&mut self, request: &Request, reply: &[u8], now: Millis) -> bool {
        if request.is_own {
            self.decide_grant(reply, now);
            return true;
        }
        now.since(request.arrived) >= LATE_MS && self.withhold_grant(request, reply, now)
    }

    #[cold]
    fn withhold_grant(&mut self, request: &Request, reply: &[u8], now: Millis) -> bool {
        let Some(refusal) = refusal_of(reply) else { return false };
        let Some(attempt) = request.read(LeaseRequest::of).filter(|it| it.may_acquire) else { return false };

        if self.may_extend(request, 0, now) {
            let (grant, arrived) = (reply.to_vec(), request.arrived);
            self.confirm(Box::new(WithheldGrant { grant, refusal, attempt, arrived, asked: now }), now);
        } else if now.since(request.arrived) >= self.timeouts.connection_ms {
            self.fail_grant(now);
        } else {
            // Any client can get a grant that is this old.
            return false;
        }
        true
    }

    /// Earlier extensions prove nothing, because they may have run long ago.
    #[cold]
    fn decide_grant(&mut self, confirmation: &[u8], now: Millis) {
        let Some(withheld) = self.withheld.take_if(|_| self.requests.is_empty()) else { return };

        // A confirmation that is late itself may leave too little of the lease.
        let is_recent = now.since(withheld.asked) <= LATE_MS.max(withheld.attempt.lease_ms / 3);
        match confirmation {
            b":0\r\n" => self.to_client.push(withheld.refusal),
            b":1\r\n" if is_recent => self.to_client.push(&withheld.grant),
            b":1\r\n" if self.is_awaited(withheld.arrived, now) => self.confirm(withheld, now),
            _ => self.fail_grant(now),
        }
    }

    fn confirm(&mut self, mut withheld: Box<WithheldGrant>, now: Millis) {
        withheld.asked = now;
        self.requests.push_own(withheld.attempt.extension.clone(), now);
        self.withheld = Some(withheld);
    }

    /// Whether the client still waits for the request that has `arrived` at that time.
    fn is_awaited(&self, arrived: Millis, now: Millis) -> bool {
        !self.has_client_left() && now.since(arrived) < self.timeouts.request_ms
    }

    fn fail_grant(&mut self, now: Millis) {
        self.to_client.push(UNKNOWN_OUTCOME);
        self.link.passing_bytes = 0;
        self.close(CloseReason::NoLeader, now);
    }

    /// Whether the client still waits for `request`, and an extension would run in the same state of the connection.
    /// That is certain only if the client has sent nothing after the `skipped` oldest requests.
    fn may_extend(&self, request: &Request, skipped: usize, now: Millis) -> bool {
        let is_awaited = self.is_awaited(request.arrived, now);
        let is_plain = !self.saved.flags.intersects(ReplyFlags::IN_TRANSACTION | ReplyFlags::MUTED | ReplyFlags::SKIPS);
        !request.is_own && is_awaited && is_plain && self.requests.iter().skip(skipped).all(|later| later.is_own)
    }
}
