//! Limits how many idle connections look for their sessions at a time, because they would delay the connections whose
//! clients wait for a reply.
//!
//! Each takes about one round trip to the new leader. The limit grows with that time, so that about as many connections
//! move in a second on each network.

use tokio::sync::{Semaphore, SemaphorePermit};

/// The limit for each millisecond of the round trip.
const CONNECTIONS_PER_MS: u32 = 4;
/// Longer round trips do not raise the limit further.
const ROUND_TRIP_MS_MAX: u32 = 256;
/// The highest limit.
const CAPACITY: u32 = CONNECTIONS_PER_MS * ROUND_TRIP_MS_MAX;

/// A semaphore cannot change its size. So it has that of the highest limit, and under a lower limit, each connection
/// takes a larger part of it.
static PERMITS: Semaphore = Semaphore::const_new(CAPACITY as usize);

/// Waits until one more idle connection may look for its session. It counts until the result is dropped.
pub(super) async fn admit(round_trip_us: u64) -> SemaphorePermit<'static> {
    PERMITS.acquire_many(permits_per_connection(round_trip_us)).await.expect("the semaphore is never closed")
}

fn permits_per_connection(round_trip_us: u64) -> u32 {
    let round_trip_ms = (round_trip_us / 1000).clamp(1, ROUND_TRIP_MS_MAX.into()) as u32;
    let limit = CONNECTIONS_PER_MS * round_trip_ms;
    CAPACITY / limit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_grows_with_the_round_trip() {
        for (round_trip_us, limit) in [(0, 4), (1_900, 4), (2_000, 8), (32_000, 128), (256_000, 1024), (u64::MAX, 1024)]
        {
            assert_eq!(CAPACITY / permits_per_connection(round_trip_us), limit, "{round_trip_us} us");
        }
    }
}
