//! Decides when a ReadIndex request leaves. Each one costs the leader four messages, as much as five reads, and
//! confirms all reads before it. So requests wait for a flush, like records, and near nodes get one at a time.

/// The ReadIndex requests of the engine. Waiting is safe, because a later request confirms more than an earlier one.
#[derive(Default)]
pub(super) struct ReadRequests {
    /// The id of the newest request, unless the driver has got it.
    waiting: Option<u64>,
    /// The id of the last one that the driver has got.
    started: u64,
}

impl ReadRequests {
    pub(super) fn add(&mut self, read_index_id: u64) {
        assert!(read_index_id > self.waiting.unwrap_or(self.started), "a later request has a greater id");
        self.waiting = Some(read_index_id);
    }

    /// Takes the request that waits.
    pub(super) fn take(&mut self) -> Option<u64> {
        self.waiting.take().inspect(|id| self.started = *id)
    }

    /// Like [`ReadRequests::take`], unless the last request is still on its way. The server flushes again when that one
    /// is `confirmed`. Between distant nodes requests overlap, or a read would wait for two round trips.
    pub(super) fn take_due(&mut self, confirmed: u64, is_distant: bool) -> Option<u64> {
        if is_distant || confirmed >= self.started { self.take() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_distant_nodes_get_a_request_before_they_have_confirmed_the_last_one() {
        let mut requests = ReadRequests::default();
        requests.add(1);
        assert_eq!(requests.take_due(0, false), Some(1));

        requests.add(2);
        requests.add(3);
        assert_eq!(requests.take_due(0, false), None);
        assert_eq!(requests.take_due(1, false), Some(3));

        requests.add(4);
        assert_eq!(requests.take_due(1, true), Some(4));
        assert_eq!(requests.take_due(4, true), None);
    }
}
