package holdfast

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/redis/go-redis/v9"
)

// Compare these errors with [errors.Is].
var (
	// ErrBusy says that another owner held the lock until the end of the wait.
	ErrBusy = errors.New("holdfast: the lock is busy")
	// ErrLost says that the lock was lost before its release, so another owner may have worked at the same time.
	ErrLost = errors.New("holdfast: the lock was lost")
	// ErrDeadlock says that the request would wait for a lock that encloses it.
	ErrDeadlock = errors.New("holdfast: deadlock: an enclosing lock holds the key")
	// ErrUnavailable says that no node with a leader has answered in time.
	ErrUnavailable = errors.New("holdfast: no server")
	// ErrDenied says that the login has failed, or that the user lacks a right.
	ErrDenied = errors.New("holdfast: access denied")
	// ErrWrongType says that the key holds data instead of a lock.
	ErrWrongType = errors.New("holdfast: the key holds data")
	// ErrNotHoldfast says that the server does not know the commands of holdfast.
	ErrNotHoldfast = errors.New("holdfast: this server is not holdfast, and this library works only with holdfast")
	// ErrClosed says that the client is closed.
	ErrClosed = errors.New("holdfast: the client is closed")
)

// LossReason says why a lock was lost.
type LossReason string

// The reasons of a loss.
const (
	LossDeleted     LossReason = "deleted"      // the lock was revoked, or its key was deleted or replaced
	LossNoServer    LossReason = "no_server"    // no server confirmed a renewal in time
	LossBlocked     LossReason = "blocked"      // this process did not run in time for a renewal
	LossNoRight     LossReason = "no_right"     // the server refused the login or the renewal
	LossLongestHold LossReason = "longest_hold" // see HoldAtMost
	LossClosed      LossReason = "closed"       // the client was closed
)

// LostError is the error of [Client.Do] for a lost lock. It matches [ErrLost].
type LostError struct {
	Key    string
	Reason LossReason
}

func (e *LostError) Error() string { return fmt.Sprintf("lock %s: %v: %s", e.Key, ErrLost, e.Reason) }

// Unwrap returns [ErrLost].
func (*LostError) Unwrap() error { return ErrLost }

func unavailable(cause error) error {
	return fmt.Errorf("%w: %w", ErrUnavailable, cause)
}

// classify adds the matching error of this package to an error of go-redis.
func classify(err error) error {
	var kind error
	switch {
	case refusesLogin(err) || isReply(err, "NOPERM"):
		kind = ErrDenied
	case isReply(err, "WRONGTYPE"):
		kind = ErrWrongType
	case isReply(err, "ERR unknown command"):
		kind = ErrNotHoldfast
	case errors.Is(err, redis.ErrClosed):
		kind = ErrClosed
	default:
		return err
	}
	return fmt.Errorf("%w: %w", kind, err)
}

// isReply reports whether err is a reply of a server that begins with one of the prefixes.
func isReply(err error, prefixes ...string) bool {
	if reply, ok := errors.AsType[redis.Error](err); ok {
		for _, prefix := range prefixes {
			if strings.HasPrefix(reply.Error(), prefix) {
				return true
			}
		}
	}
	return false
}

func isFromServer(err error) bool {
	return isReply(err, "")
}

// isTemporary reports whether another node, or a later attempt, may succeed.
func isTemporary(err error) bool {
	if isFromServer(err) {
		return isReply(err, "READONLY", "LOADING", "BUSY ", "CLUSTERDOWN", "MASTERDOWN", "TRYAGAIN", "NOREPLICAS", serverFull)
	}
	return err != nil && !errors.Is(err, redis.ErrClosed)
}

func isTimeout(err error) bool {
	cause, ok := errors.AsType[net.Error](err)
	return ok && cause.Timeout()
}

const serverFull = "ERR max number of clients"

func refusesLogin(err error) bool {
	return isReply(err, "NOAUTH", "WRONGPASS", "DENIED")
}

// refusesQueue reports whether the user may not use the channel of QUEUE.
func refusesQueue(err error) bool {
	return isReply(err, "NOPERM") && strings.Contains(err.Error(), "channels")
}
