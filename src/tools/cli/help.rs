//! What `--help` prints after the options of a subcommand. The manual has no other list of permissions and exit codes.

pub(super) const LOCK: &str = "\
TIME is a number of seconds, or a number with a unit: 500ms, 30s, 5m, 2h, 1d.

COMMAND gets the environment variables HOLDFAST_KEY, HOLDFAST_OWNER and HOLDFAST_TOKEN (the fencing token), and for
further keys HOLDFAST_KEY_2, HOLDFAST_TOKEN_2 and so on. A nested `holdfast lock` uses the owner
$HOLDFAST_OWNER~~HOST:PID:RANDOM, unless you give --owner-prefix.

ACL permissions: +lock +unlock, and +mlock +munlock for several keys. With +locks|get, a wait in a terminal prints who
holds the lock. With +client|setinfo, the server also logs an UNLOCK that the same user forces.

The exit code is that of COMMAND, or 128 + the number of the signal that ended it or the wait, or one of these:
  64   invalid arguments, URLs that share no locks, or a key that holds other data
  69   no server that can grant locks has answered within 5 seconds, so COMMAND has not run
  75   the lock is busy
  76   the lock was lost, even if COMMAND returned 0
  77   wrong password, or permission denied
  126  COMMAND cannot be run
  127  COMMAND was not found

Example:
  holdfast lock -n nightly-backup -- ./backup.sh --full";

pub(super) const LOCKS: &str = "\
Without KEY, the list has the 500 locks that have been held longest, in all databases. (+2) after an owner means that
there are two more holders. A byte that is not UTF-8 is written as \\xff. docs/reference/locks-replies.md in the manual
explains the columns and the fields of --json.

If KEY does not count as a lock, the message says why. With --json, `lock` is then null, and `type` is the type of the
key, or `none`.

ACL permissions: +locks. To describe a key that is not a lock, also +type +pttl.";

pub(super) const UNLOCK: &str = "ACL permissions: +locks +lockrevoke +unlock.";

pub(super) const MEMBERS: &str = "\
A change also connects to the Sentinel port. If you use a password with rediss://, that port must have TLS too.

ACL permissions: +info, and +cluster for changes.";

pub(super) const FAILOVER: &str = "\
The command also connects to the Sentinel port. If you use a password with rediss://, that port must have TLS too.

ACL permissions: +info +failover.";

pub(super) const BACKUP: &str = "\
ACL permissions: +replconf +sync. To include the users that a cluster stores, also +acl|list +config|get.

Exit codes:
  0   success
  1   the request was refused
  64  invalid arguments, or the URLs belong to different clusters
  69  no server has answered in time, or the cluster has no leader
  74  the backup cannot be written, or is damaged
  77  wrong password, or permission denied";

pub(super) const STATUS: &str = "\
Columns:
  ROLE        leader, follower, or learner for a new member that does not vote yet
  STATE       online, lagging (by more than 1,000 entries), loading its data, unreachable (for about two seconds),
              or stalled (a single server whose disk hangs)
  VERSION     the version of its binary, as last seen
  LEVEL       the highest feature level that this version supports
  LAG         how many entries it is behind the leader, or without one behind the most advanced reachable node
  PRIORITY    its replica-priority
  SYNC        the median duration of its last five fsyncs, or the age of a running fsync if that is longer
  ROUND-TRIP  the shortest of the last ten round trips from the node that answers

The client port returns the view of the leader, or the node's own view if it has no leader. A Sentinel port always
returns the node's own view, even during a slow script. docs/reference/http.md in the manual has the fields of --json.

ACL permissions: +info.

Exit codes:
  0  healthy                                64  invalid arguments
  1  degraded: a member is not online       69  no server is reachable
  2  no leader                              77  wrong password, or no permission to run INFO
  3  all members are online, but new locks are refused: memory or disk space is short, or it follows a Redis";

pub(super) const COMPLETIONS: &str = "\
Example, for ~/.bashrc:
  eval \"$(holdfast completions bash)\"";

/// Adds the exit codes that the subcommands for operators share.
pub(super) fn with_exit_codes(help: &str) -> String {
    format!(
        "{help}

Exit codes:
  0   success
  1   the lock, holder or node does not exist, the request was refused, or you answered no
  64  invalid arguments, or the URLs belong to different clusters
  69  no server has answered in time, or the cluster has no leader
  77  wrong password, or permission denied"
    )
}
