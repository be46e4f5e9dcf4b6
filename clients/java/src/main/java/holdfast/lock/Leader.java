package holdfast.lock;

/**
 * The winner of an election.
 *
 * @param name what the leader gave to {@link LockClient#campaign(String, String)}
 * @param token grows with each new leader
 */
public record Leader(String name, long token) {}
