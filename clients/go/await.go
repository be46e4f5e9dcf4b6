package holdfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	attemptLimit    = 10 * time.Second // of NoWait
	firstReplyLimit = time.Second
	deadlockWarning = time.Second
	longWait        = time.Minute
)

// grant is a reply with tokens.
type grant struct {
	tokens  []int64
	sent    time.Time // the lease began after this time
	granted time.Time
	line    *line // counts the hold until waits.vacate
}

// await waits for the grant of claim in the goroutine of the caller. After an error, the owner leaves the queue.
// The end of open ends the wait.
func (ws *waits) await(open context.Context, claim *claim) (grant, error) {
	if claim.awaited != nil {
		defer time.AfterFunc(deadlockWarning, func() {
			if claim.awaited.isOpen() {
				ws.nodes.reporter.warnAbout(claim, "possible deadlock: an enclosing lock holds the key")
			}
		}).Stop()
	}
	w := ws.add(claim)
	grant, err := ws.awaitGrant(open, w)
	if err == nil {
		ws.admit(w)
		return grant, nil
	}
	ws.leave(w)
	return grant, err
}

func (ws *waits) awaitGrant(open context.Context, w *waiter) (grant, error) {
	claim := w.claim
	var limit, deadlock, repeat, warning, lastLook <-chan time.Time // a free lock needs no timer
	if claim.waitLimit != unlimited {
		limit = time.After(cmp.Or(claim.waitLimit, attemptLimit))
	}
	if claim.awaited != nil {
		deadlock = time.After(claim.ttl)
	}
	for isOverdue := false; ; {
		select {
		case r := <-w.replies:
			// After a late reply, little of the lease may be left. The next request renews it.
			if tokens := r.tokens(claim); tokens != nil && elapsed(r.sent) < claim.ttl/3 {
				return grant{tokens, r.sent, time.Now(), w.line}, nil
			}
			pause, err := ws.keepWaiting(w, r)
			if err != nil {
				return grant{}, err
			} else if isOverdue && ws.isBusy(w) {
				return grant{}, ws.explainLimit(w)
			}
			if left := claim.timeLeft(); lastLook == nil && left > 0 && left < unlimited/2 {
				lastLook = time.After(left - min(sightingTime, left/2))
			}
			if repeat = time.After(pause); warning == nil && !claim.isCampaign {
				warning = time.After(longWait - time.Since(claim.began))
			}
		case <-lastLook:
			w.sightings = ws.sightings.of(claim)
		case <-repeat:
			ws.repeat(w)
		case <-warning:
			ws.nodes.reporter.warnAbout(claim, "still waiting for the lock", "after", longWait)
		case <-deadlock:
			if claim.seemsDeadlocked() {
				return grant{}, ErrDeadlock
			}
		case <-limit:
			if !claim.mayWait() {
				return grant{}, fmt.Errorf("%w: %w", ws.explainLimit(w), context.DeadlineExceeded)
			} else if isOverdue || ws.isBusy(w) {
				return grant{}, ws.explainLimit(w)
			}
			isOverdue, limit = true, time.After(firstReplyLimit-claim.waitLimit)
		case <-open.Done():
			return grant{}, ErrClosed
		case <-claim.ctx.Done():
			err := claim.ctx.Err()
			if errors.Is(err, context.DeadlineExceeded) {
				err = fmt.Errorf("%w: %w", ws.explainLimit(w), err)
			}
			return grant{}, err
		}
	}
}

// explainLimit says why a wait has reached its limit.
func (ws *waits) explainLimit(w *waiter) error {
	switch {
	case w.claim.seemsDeadlocked():
		return ErrDeadlock
	case ws.isBusy(w):
		return cmp.Or(ws.nodes.outage(), busy(w.sightings))
	}
	return cmp.Or(ws.nodes.outage(), ErrUnavailable)
}

// timeLeft is the time until the wait reaches its limit or the deadline of its context.
func (c *claim) timeLeft() time.Duration {
	left := c.waitLimit - time.Since(c.began)
	if deadline, ok := c.ctx.Deadline(); ok {
		return min(left, time.Until(deadline))
	}
	return left
}
