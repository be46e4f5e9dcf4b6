package holdfast

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"
)

const renewalPause = 100 * time.Millisecond // after an error

// hold renews the lease of a Lock, and signals its loss.
type hold struct {
	client *Client
	claim  *claim
	grant
	ctx    context.Context
	cancel context.CancelCauseFunc

	telling sync.Mutex // the listener gets a loss only after the grant

	mu          sync.Mutex
	handle      *Lock // nil from the first renewal on, so that the collector can find a dropped Lock
	timer       *time.Timer
	stopRenewal context.CancelFunc // nil unless a renewal is under way
	renewal     renewal
	hasEnded    bool
	reason      LossReason
}

// renewal is what has happened since the last confirmation.
type renewal struct {
	confirmed   time.Time // when the last request that got the tokens was sent
	beganInTime bool
	err         error
}

func newLock(client *Client, claim *claim, grant grant) *Lock {
	h := &hold{client: client, claim: claim, grant: grant, renewal: renewal{confirmed: grant.sent}}
	h.ctx, h.cancel = context.WithCancelCause(&holdContext{context.WithoutCancel(claim.ctx), h})
	if claim.enclosing != nil {
		h.followEnclosing()
	}
	lock := &Lock{Key: claim.keys[0], Owner: claim.owner, Token: grant.tokens[0], hold: h}
	h.telling.Lock()
	defer h.telling.Unlock()

	h.mu.Lock()
	h.handle, h.timer = lock, time.AfterFunc(h.untilRenewal(), h.tend)
	client.leases.add(h)
	h.mu.Unlock()

	client.reporter.tell(Event{Kind: EventGranted}, claim, claim.began)
	return lock
}

func (h *hold) isOpen() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.hasEnded
}

// tend signals the loss or begins a renewal if one is due, and sets the timer for the next of them.
func (h *hold) tend() {
	h.checkDeadline()
	h.mu.Lock()
	defer h.mu.Unlock()
	switch untilRenewal := h.untilRenewal(); {
	case h.hasEnded:
	case h.isLastLease() || h.stopRenewal != nil:
		h.timer.Reset(h.untilLoss())
	case untilRenewal > 0:
		h.timer.Reset(untilRenewal)
	default:
		h.timer.Reset(h.untilLoss())
		h.beginRenewal()
	}
}

// renewNow begins a renewal before it is due, unless one is under way.
func (h *hold) renewNow() {
	h.checkDeadline()
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.hasEnded && h.stopRenewal == nil {
		h.beginRenewal()
	}
}

// beginRenewal needs the mutex. So a release that follows cannot overtake the request.
func (h *hold) beginRenewal() {
	h.renewal.beganInTime = h.renewal.beganInTime || -h.untilRenewal() < h.claim.ttl/3
	if h.handle != nil {
		runtime.AddCleanup(h.handle, (*hold).warnIfOpen, h)
		h.handle = nil
	}
	r := h.claim.renew(func() time.Duration { return min(h.claim.ttl, h.claim.longestHold-elapsed(h.granted)) })
	renewals := h.client.renewals
	renewals.send(r.insist(h.claim.ttl))
	hurry := time.AfterFunc(h.claim.ttl/40, func() { renewals.hurry(r) })
	ctx, cancel := context.WithCancel(context.Background())
	h.stopRenewal = func() { renewals.withdraw(r); cancel() }
	go func() {
		defer hurry.Stop()
		select {
		case reply := <-r.replies:
			h.finishRenewal(reply)
		case <-ctx.Done():
		}
	}()
}

func (h *hold) warnIfOpen() {
	if h.isOpen() {
		h.client.reporter.warnAbout(h.claim, "a lock was dropped without a release, and stays held")
	}
}

func (h *hold) finishRenewal(r reply) {
	isConfirmed := slices.Equal(r.tokens(h.claim), h.tokens)
	isLost := h.checkDeadline() != ""
	h.mu.Lock()
	age := elapsed(h.renewal.confirmed)
	if h.renewal.err = r.err; isConfirmed {
		h.renewal = renewal{confirmed: r.sent}
	}
	h.mu.Unlock()

	switch {
	case isLost:
	case isConfirmed && age > h.claim.ttl/3*2:
		h.client.reporter.warnAbout(h.claim, "a renewal was late", "after", age, "lease", h.claim.ttl)
	case isConfirmed:
	case r.err == nil || isReply(r.err, "WRONGTYPE"):
		h.end(LossDeleted)
	default:
		time.Sleep(renewalPause)
	}

	h.mu.Lock()
	h.stopRenewal = nil
	h.mu.Unlock()
	h.tend()
}

// untilRenewal needs the mutex.
func (h *hold) untilRenewal() time.Duration {
	return h.claim.ttl/3 - elapsed(h.renewal.confirmed)
}

// untilLoss leaves the last tenth of the lease for stopping the work, and for clock drift. It needs the mutex.
func (h *hold) untilLoss() time.Duration {
	left := h.claim.ttl - elapsed(h.renewal.confirmed)
	if h.claim.longestHold != unlimited {
		left = min(left, h.claim.longestHold-elapsed(h.granted))
	}
	return left - h.claim.ttl/10
}

// isLastLease reports whether the confirmed lease reaches the end of the longest hold. After a BLOCK the first lease
// does not, because it counts from the request. It needs the mutex.
func (h *hold) isLastLease() bool {
	return h.renewal.confirmed.Sub(h.granted)+h.claim.ttl/50 >= h.claim.longestHold-h.claim.ttl
}

// checkDeadline signals the loss if it is due. It returns the reason of this or an earlier loss.
func (h *hold) checkDeadline() LossReason {
	h.mu.Lock()
	reason, left := h.reason, h.untilLoss()
	switch {
	case h.hasEnded || left > 0:
		h.mu.Unlock()
		return reason
	case h.isLastLease():
		reason = LossLongestHold
	case errors.Is(classify(h.renewal.err), ErrDenied):
		reason = LossNoRight
	case !h.renewal.beganInTime || -left > h.claim.ttl/3:
		reason = LossBlocked
	default:
		reason = LossNoServer
	}
	h.mu.Unlock()
	return h.end(reason)
}

// end stops the renewals. The reason is empty for a release. The first reason counts, and end returns it.
func (h *hold) end(reason LossReason) LossReason {
	h.mu.Lock()
	if h.hasEnded {
		defer h.mu.Unlock()
		return h.reason
	}
	h.hasEnded, h.reason = true, reason
	if h.timer.Stop(); h.stopRenewal != nil {
		h.stopRenewal()
	}
	if reason == "" {
		h.cancel(nil)
		h.mu.Unlock()
		return ""
	}
	h.cancel(ErrLost)
	cause := h.renewal.err
	h.mu.Unlock()

	h.client.waits.vacate(h.line)
	h.reportLoss(reason, cause)
	h.client.leases.remove(h)
	return reason
}

func (h *hold) reportLoss(reason LossReason, cause error) {
	attributes := []any{"reason", reason}
	if cause == nil && reason == LossNoServer {
		cause = h.client.nodes.outage()
	}
	if cause != nil {
		attributes = append(attributes, "error", cause)
	}
	h.client.reporter.warnAbout(h.claim, "the lock was lost", attributes...)
	h.telling.Lock()
	defer h.telling.Unlock()
	h.client.reporter.tell(Event{Kind: EventLost, Reason: reason}, h.claim, h.granted)
}
