//! What a [`Relay`] does with the bytes from its link.

use super::{Errors, Phase, Relay};
use crate::agent_protocol::control::Control;
use crate::agent_protocol::frame::{
    CloseReason, HEADER_BYTES, Header, Kind, Leader, Moved, Received, Refusal, ReplyFlags,
};
use crate::base::limits::AGENT_WHOLE_REPLY_BYTES_MAX;
use crate::base::time::Millis;

const AGENT_STOPS: &[u8] = b"-LOADING The agent stops, and has not executed the request. Send it again\r\n";

impl Relay {
    pub(crate) fn receive_from_link(&mut self, bytes: &[u8], now: Millis) {
        let mut input = std::mem::take(&mut self.link.input);
        input.push(bytes);
        while !input.is_empty()
            && let Some(count) = self.read_next(&input, now)
        {
            input.advance(count);
        }
        if self.phase != Phase::Detached {
            self.link.input = input;
        }
        self.advance(now);
    }

    /// Returns how many bytes it has used; `None` if it needs more, or if the link has ended.
    fn read_next(&mut self, input: &[u8], now: Millis) -> Option<usize> {
        match self.phase {
            Phase::Detached | Phase::Closed(_) => return None,
            Phase::Forwarding => self.link.passing_bytes = input.len(),
            Phase::Attaching | Phase::Serving => {}
        }
        if self.link.passing_bytes > 0 {
            let count = self.link.passing_bytes.min(input.len());
            self.to_client.push(&input[..count]);
            self.link.passing_bytes -= count;
            return Some(count);
        }
        let used = match Received::parse(input) {
            Received::Incomplete => return None,
            // The client gets no part of it, so that another link can bring the whole.
            Received::Frame(header, _)
                if input.len() < header.frame_bytes() && header.output_bytes <= AGENT_WHOLE_REPLY_BYTES_MAX =>
            {
                return None;
            }
            Received::Frame(header, note) => self.read_frame(header, note, now).map(|()| HEADER_BYTES + note.len()),
            Received::Error(error) if self.phase == Phase::Attaching => {
                self.read_refusal(error, now);
                Some(error.len())
            }
            Received::Error(_) | Received::Invalid => None,
        };
        if used.is_none() {
            self.phase = Phase::Closed(CloseReason::Protocol);
        }
        used
    }

    /// `None` if the frame is invalid.
    fn read_frame(&mut self, header: Header, note: &[u8], now: Millis) -> Option<()> {
        self.link.passing_bytes = header.output_bytes;
        let is_attaching = self.phase == Phase::Attaching;
        let expects_reply = self.answered < if is_attaching { self.sent } else { self.link.sent };
        let moved = self.moved.take_if(|_| matches!(header.kind, Kind::Reply | Kind::Leader));
        match header.kind {
            Kind::Reply | Kind::Blocked if !expects_reply => return None,
            Kind::Reply => {
                self.saved.update(self.requests.take_oldest()?, header.flags, note);
                self.answered += 1;
                (self.answered_at, self.blocked_at, self.is_second_leader) = (now, None, false);
                self.report.replies += 1;
                self.report.replies_from_receipts += u64::from(is_attaching);
            }
            Kind::Blocked => {
                self.blocked_at.get_or_insert(now);
                self.is_second_leader = false;
                self.saved.flags |= header.flags & ReplyFlags::FIXED;
                if !note.is_empty() {
                    self.requests.replace_oldest(note);
                }
            }
            Kind::Message => {}
            Kind::Stamp => self.stamps.valid = borsh::from_slice(note).ok()?,
            Kind::Leader if is_attaching && header.flags.contains(ReplyFlags::CONTINUES) => {
                self.continue_session(borsh::from_slice(note).ok()?, moved?.taken);
            }
            Kind::Leader if is_attaching => self.resume(borsh::from_slice(note).ok()?, moved.is_some(), now),
            Kind::Moved => {
                let is_valid = |moved: &Moved| !is_attaching && (self.answered..=self.link.sent).contains(&moved.taken);
                let moved = borsh::from_slice(note).ok().filter(is_valid)?;
                (self.report.has_leader_resigned, self.moved) = (moved.has_resigned, Some(Box::new(moved)));
                self.link_lost(now);
            }
            Kind::Leader => {}
            Kind::Members => self.report.members = Some(borsh::from_slice(note).ok()?),
            Kind::Close if header.flags.contains(ReplyFlags::REFUSES) => {
                self.sent = self.answered;
                self.give_up(Errors { write: AGENT_STOPS, other: AGENT_STOPS }, CloseReason::Stop);
            }
            Kind::Close => self.phase = Phase::Closed(borsh::from_slice(note).ok()?),
        }

        // A drain would take this request for the start of a pipeline.
        if header.flags.contains(ReplyFlags::SHARES_STAMPS) && self.phase == Phase::Serving && !self.is_drained {
            Control::Quiet.write(self.to_link.end());
        }
        Some(())
    }

    fn read_refusal(&mut self, error: &[u8], now: Millis) {
        let refusal = Refusal::of(error);
        // During a slow script, a server accepts a new client if it knows the request.
        let is_unknown =
            error[1..].starts_with(Refusal::UNKNOWN_REQUEST.as_bytes()) || refusal == Refusal::Busy && self.sent == 0;
        let was_plain = std::mem::replace(&mut self.link.is_plain, true);
        match refusal {
            _ if is_unknown && !was_plain => self.attach(),
            Refusal::TooOld if self.sent == 0 => {
                let requests = std::mem::take(&mut self.requests);
                requests.after(0).chain([&*requests.unparsed]).for_each(|bytes| self.to_link.push(bytes));
                self.phase = Phase::Forwarding;
            }
            Refusal::TooOld => self.phase = Phase::Closed(CloseReason::DataLoss),
            Refusal::Denied if self.leader.is_none() => self.refuse(error),
            Refusal::Denied | Refusal::Busy | Refusal::Unavailable => self.link_lost(now),
        }
    }

    /// The link has the session of the last one, which lacks only the open transaction.
    fn continue_session(&mut self, leader: Leader, taken: u64) {
        (self.phase, self.link.sent, self.leader) = (Phase::Serving, taken, Some(leader));
        self.report.repeated_requests += self.sent - taken;
        if self.is_in_transaction() {
            self.saved.write_transaction(0, &mut self.to_link);
        }
    }

    /// The leader has sent all receipts. So the open requests have not run, and no earlier link can run them.
    fn resume(&mut self, leader: Leader, is_planned: bool, now: Millis) {
        let is_other_leader = self.leader.replace(leader).is_some_and(|before| !before.is_same(&leader));
        let repeated = self.sent - self.answered;
        if self.was_fixed || self.saved.flags.contains(ReplyFlags::FIXED) {
            self.phase = Phase::Closed(CloseReason::State);
        } else if self.request_deadline().is_some_and(|deadline| deadline <= now) {
            self.sent = self.answered;
            self.give_up_without_leader();
        } else if is_other_leader && !is_planned && repeated > 0 && std::mem::replace(&mut self.is_second_leader, true)
        {
            // The request may be what ends one leader after the other.
            self.phase = Phase::Closed(CloseReason::Unrepeatable);
        } else {
            (self.phase, self.link.sent) = (Phase::Serving, self.answered);
            self.report.repeated_requests += repeated;
            if self.answered == 0 {
                self.saved.flags.set(ReplyFlags::MUST_LOG_IN, leader.must_log_in);
            }
            if self.sent > 0 {
                let waited_ms = self.blocked_at.map_or(0, |at| now.since(at).try_into().unwrap_or(u32::MAX));
                self.saved.write(waited_ms, &mut self.to_link);
            }
        }
    }
}
