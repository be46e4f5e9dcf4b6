package holdfast

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

const (
	renewalPause = 100 * time.Millisecond // after an error
	releaseLimit = 5 * time.Second
)

// Lock is a held lock. Its client renews the lease until [Lock.Release].
type Lock struct {
	// Key is the key of the lock, or the first of several.
	Key string
	// Owner names this hold on the server.
	Owner string
	// Token is the fencing token of Key. Send it with each write, and let the storage refuse a lower one than it has seen.
	Token int64

	client *Client
	claim  *claim
	tokens []int64
	held   context.Context
	cancel context.CancelCauseFunc

	mu         sync.Mutex
	confirmed  time.Time // when the last request that got the tokens was sent
	timer      *time.Timer
	isRenewing bool

	reportsOnlyLoss bool // see Acquire
	released        sync.Once
	releaseErr      error
}

func newLock(ctx context.Context, client *Client, claim *claim, grant reply) *Lock {
	l := &Lock{client: client, claim: claim, tokens: grant.tokens(), confirmed: grant.sent}
	l.Key, l.Owner, l.Token = claim.keys[0], claim.owner, l.tokens[0]
	l.held, l.cancel = context.WithCancelCause(context.WithValue(context.WithoutCancel(ctx), enclosingKey{client}, l))

	l.mu.Lock()
	defer l.mu.Unlock()
	l.timer = time.AfterFunc(l.untilRenewal(), l.tend)
	client.leases.add(l)
	return l
}

// Tokens returns the fencing token of each key, in the order of the keys.
func (l *Lock) Tokens() []int64 {
	return slices.Clone(l.tokens)
}

// Context ends when the lock is released, or with the cause [ErrLost] when it is lost. Stop the work then, within a
// tenth of the lease.
func (l *Lock) Context() context.Context {
	return l.held
}

// Err returns nil while the lock is held, and then the cause of [Lock.Context]. It reads the clock, so it is right
// directly after a pause of the process.
func (l *Lock) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.untilLoss() <= 0 {
		l.end(ErrLost)
	}
	return context.Cause(l.held)
}

// Release releases the lock. It returns [ErrLost] if the lock was lost. If no server answers for five seconds, it
// returns [ErrUnavailable], and the client keeps trying until the lease ends. Further calls return the same result.
func (l *Lock) Release() error {
	l.released.Do(func() { l.releaseErr = l.release() })
	return l.releaseErr
}

func (l *Lock) release() error {
	l.end(l.Err())
	unlock := l.claim.unlock(l.claim.ttl)
	l.client.urgent.send(unlock)
	l.client.waits.anticipateTurn(l.claim)

	limit := releaseLimit
	if l.reportsOnlyLoss {
		limit = leaveLimit
	}
	r, ok := receive(unlock.replies, limit)
	if !ok {
		r.err = cmp.Or(l.client.nodes.outage(), ErrUnavailable)
	}
	// If the request was repeated, its first attempt may have released the keys.
	wasMissing := r.err == nil && r.value != int64(len(l.tokens)) && !r.isRepeated
	switch {
	case wasMissing || isReply(r.err, "WRONGTYPE") || errors.Is(context.Cause(l.held), ErrLost):
		return ErrLost
	case l.reportsOnlyLoss:
		return nil
	}
	return l.claim.wrap(classify(r.err))
}

// tend signals the loss or begins a renewal if one is due, and sets the timer for the next of them.
func (l *Lock) tend() {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.held.Err() != nil:
	case l.untilLoss() <= 0:
		l.end(ErrLost)
	case l.untilRenewal() > 0:
		l.timer.Reset(l.untilRenewal())
	default:
		l.timer.Reset(l.untilLoss())
		if !l.isRenewing {
			l.isRenewing = true
			go l.renew()
		}
	}
}

func (l *Lock) renew() {
	r := l.client.urgent.call(l.held, l.claim.lock("XX"))
	isConfirmed := slices.Equal(r.tokens(), l.tokens)
	switch {
	case isConfirmed:
	case r.err == nil || isReply(r.err, "WRONGTYPE"):
		l.end(ErrLost)
	default:
		time.Sleep(renewalPause)
	}

	l.mu.Lock()
	l.isRenewing = false
	if isConfirmed {
		l.confirmed = r.sent
	}
	l.mu.Unlock()
	l.tend()
}

func (l *Lock) untilRenewal() time.Duration {
	return l.claim.ttl/3 - elapsed(l.confirmed)
}

// untilLoss leaves the last tenth of the lease for stopping the work, and for clock drift.
func (l *Lock) untilLoss() time.Duration {
	return l.claim.ttl - l.claim.ttl/10 - elapsed(l.confirmed)
}

// end stops the renewals. The first cause counts.
func (l *Lock) end(cause error) {
	l.cancel(cause)
	l.timer.Stop()
	l.client.leases.remove(l)
}
