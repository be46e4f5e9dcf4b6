//! What a [`ClientRelay`] does with the bytes from its link.

use super::giving_up::Errors;
use super::{ClientRelay, Phase};
use crate::agent_protocol::control::Control;
use crate::agent_protocol::frame::{
    CloseReason, HEADER_BYTES, Header, Kind, LeaderInfo, Moved, Received, Refusal, ReplyFlags,
};
use crate::agent_protocol::newcomer::MAXCLIENTS_REACHED;
use crate::base::limits::AGENT_WHOLE_REPLY_BYTES_MAX;
use crate::base::time::Millis;

const AGENT_STOPS: &[u8] = b"-LOADING The agent stops, and has not executed the request. Send it again\r\n";
const NEEDS_HOLDFAST: &[u8] =
    b"-ERR The agent needs a holdfast server, but its --url leads to Redis or another one\r\n";

impl ClientRelay {
    pub(crate) fn receive_from_link(&mut self, bytes: &[u8], now: Millis) {
        // If the agent itself has stood still, a reply can arrive before the timer of its overdue request fires.
        self.check_time(now);

        let mut input = std::mem::take(&mut self.link.input);
        input.push(bytes);
        while !input.is_empty()
            && let Some(count) = self.read_next(&input, now)
        {
            input.advance(count);
        }

        // If a frame has ended the link, its remaining bytes must not reach the next one.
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

        // After the header and the note of a frame, its output goes to the client unchanged.
        if self.link.passing_bytes > 0 {
            let count = self.link.passing_bytes.min(input.len());
            self.to_client.push(&input[..count]);
            self.link.passing_bytes -= count;
            return Some(count);
        }

        let used = match Received::parse(input) {
            Received::Incomplete => return None,
            // The client gets no part of an incomplete reply, so that another link can still bring all of it.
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

        // While the link attaches, replies come from receipts, and answer requests of earlier links.
        let expects_reply = self.answered < if is_attaching { self.sent } else { self.link.sent };

        // With either frame, the leader has decided whether this link gets the handed-over session. A later link must
        // not ask for it again, because it could miss output.
        let moved = self.moved.take_if(|_| matches!(header.kind, Kind::Reply | Kind::Leader));

        match header.kind {
            Kind::Reply | Kind::Blocked if !expects_reply => return None,
            Kind::Reply => self.read_reply(header.flags, note, now)?,
            Kind::Blocked => {
                self.blocked_at.get_or_insert(now);
                self.is_second_leader = false;
                self.saved.flags |= header.flags & ReplyFlags::FIXED;
                if !note.is_empty() {
                    // XREAD with `$` must wait for the same entries if it is sent again.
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

                self.report.has_leader_resigned = moved.has_resigned;
                self.moved = Some(Box::new(moved));
                self.link_lost(now);
            }
            Kind::Leader => {}
            Kind::Members => self.report.members = Some(borsh::from_slice(note).ok()?),
            Kind::Close if header.flags.contains(ReplyFlags::REFUSES) => {
                // The server guarantees that the unanswered requests have not run.
                self.sent = self.answered;
                self.give_up(Some(Errors::all(AGENT_STOPS)), CloseReason::Stop, now);
            }
            Kind::Close => self.close(borsh::from_slice(note).ok()?, now),
        }

        // A drain would take this request for the start of a pipeline.
        if header.flags.contains(ReplyFlags::SHARES_STAMPS) && self.phase == Phase::Serving && !self.is_drained {
            Control::Quiet.write(self.to_link.end());
        }
        Some(())
    }

    fn read_reply(&mut self, flags: ReplyFlags, note: &[u8], now: Millis) -> Option<()> {
        let (request, is_receipt) = (self.requests.take_oldest()?, self.phase == Phase::Attaching);
        self.answered += 1;
        self.is_second_leader = false;
        self.report.replies += 1;
        self.report.replies_from_receipts += u64::from(is_receipt);

        // A receipt gives the next request no more time, because Redisson sends further ones after it has given up.
        if self.blocked_at.take().is_some() || !is_receipt {
            self.answered_at = now;
        }

        self.saved.update(request.bytes, flags, note);
        Some(())
    }

    /// The server has answered the request to attach with an error.
    fn read_refusal(&mut self, error: &[u8], now: Millis) {
        match Refusal::of(error) {
            Refusal::NotHoldfast if self.leader.is_none() => self.refuse(NEEDS_HOLDFAST),
            Refusal::Denied if error == MAXCLIENTS_REACHED => self.note_full_server(now),
            // A new client gets the error that it would get directly. One that was served before tries again.
            Refusal::Denied if self.leader.is_none() => self.refuse(error),
            Refusal::NotHoldfast | Refusal::Denied | Refusal::Busy | Refusal::Unavailable => self.link_lost(now),
        }
    }

    /// The link has the session of the last one, which lacks only the open transaction. The old leader has `taken` so
    /// many requests and discarded the later ones, so these are sent again.
    fn continue_session(&mut self, leader: LeaderInfo, taken: u64) {
        self.phase = Phase::Serving;
        self.link.sent = taken;
        self.leader = Some(leader);
        self.report.repeated_requests += self.sent - taken;

        if self.is_in_transaction() {
            self.saved.write_transaction(0, &mut self.to_link);
        }
    }

    /// The leader has sent all receipts. So the open requests have not run, and no earlier link can run them.
    fn resume(&mut self, leader: LeaderInfo, is_planned: bool, now: Millis) {
        let is_other_leader = self.leader.replace(leader).is_some_and(|before| !before.is_same(&leader));
        let repeated = self.sent - self.answered;

        // A reply from a receipt may also have made the state impossible to restore.
        if self.was_fixed || self.saved.flags.contains(ReplyFlags::FIXED) {
            self.sent = self.answered;
            return self.close(CloseReason::State, now);
        }

        // The client may have given up on its oldest request, and sent it again on another connection.
        if self.request_deadline().is_some_and(|deadline| deadline <= now) {
            self.sent = self.answered;
            return self.give_up_without_leader(now);
        }

        // The request may be what crashes one leader after the other, so it reaches at most two.
        if is_other_leader && !is_planned && repeated > 0 {
            if self.is_second_leader {
                return self.close(CloseReason::Unrepeatable, now);
            }
            self.is_second_leader = true;
        }

        self.phase = Phase::Serving;
        self.link.sent = self.answered;
        self.report.repeated_requests += repeated;
        if self.answered == 0 {
            self.saved.flags.set(ReplyFlags::MUST_LOG_IN, leader.must_log_in);
        }

        // The login and the state go first. `advance` then sends the open requests.
        if self.sent > 0 {
            let waited_ms = self.blocked_at.map_or(0, |at| now.since(at).try_into().unwrap_or(u32::MAX));
            self.saved.write(waited_ms, &mut self.to_link);
        }
    }
}
