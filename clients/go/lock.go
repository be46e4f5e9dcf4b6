package holdfast

import (
	"context"
	"slices"
	"sync"
)

// Lock is a held lock. Its client renews the lease until [Lock.Release], also if the program drops the Lock.
type Lock struct {
	// Key is the key of the lock, or the first of several. It includes the prefix of the client.
	Key string
	// Owner names this hold on the server.
	Owner string
	// Token is the fencing token of Key. Send it with each write, and let the storage refuse a lower one than it has seen.
	Token int64

	hold       *hold
	released   sync.Once
	releaseErr error
}

// Tokens returns the fencing token of each key, in the order of the keys.
func (l *Lock) Tokens() []int64 {
	return slices.Clone(l.hold.tokens)
}

// Context ends when the lock is released, or with the cause [ErrLost] when it or an enclosing lock is lost. Stop the
// work then, within a tenth of the lease.
func (l *Lock) Context() context.Context {
	return l.hold.ctx
}

// Err returns nil until [Lock.Context] ends, and then its cause. It reads the clock, so it is right directly after a
// pause of the process.
func (l *Lock) Err() error {
	l.hold.checkDeadline()
	return context.Cause(l.hold.ctx)
}

// LossReason says why this lock was lost. It is empty for a lock that is held, or was held until its release.
func (l *Lock) LossReason() LossReason {
	return l.hold.checkDeadline()
}

// Release releases the lock. It returns [ErrLost] if the lock was lost. If no server answers for five seconds, it
// returns [ErrUnavailable], and the client keeps trying until the lease ends. Further calls return the same result.
func (l *Lock) Release() error {
	l.released.Do(func() { l.releaseErr = l.hold.release() })
	return l.releaseErr
}
