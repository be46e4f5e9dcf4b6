package holdfast

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

const releaseLimit = 5 * time.Second

// release is called once.
func (h *hold) release() error {
	h.checkDeadline()
	if h.end("") != "" {
		h.awaitRelease(h.sendRelease(h.client.urgent, h.claim.unlock()))
		return ErrLost
	}
	defer h.client.leases.remove(h) // only then may Drain close the client

	release := h.unlock
	if h.claim.shortestHold > 0 && h.restOfShortestHold() >= time.Millisecond {
		release = h.leaveToExpire
	}
	wasHeld, err := release()
	if err == nil && !wasHeld || isReply(err, "WRONGTYPE") {
		h.mu.Lock()
		h.reason = LossDeleted
		h.mu.Unlock()
		h.reportLoss(LossDeleted, err)
		return ErrLost
	}
	h.client.reporter.tell(Event{Kind: EventReleased}, h.claim, h.granted)
	return h.claim.wrap(err)
}

func (h *hold) unlock() (wasHeld bool, _ error) {
	request := h.sendRelease(h.client.urgent, h.claim.unlock())
	h.client.waits.vacate(h.line)
	r := h.awaitRelease(request)
	// If the request was repeated, its first attempt may have released the keys.
	return r.value == int64(len(h.tokens)) || r.isRepeated, r.err
}

// leaveToExpire makes the lease end with the shortest hold.
func (h *hold) leaveToExpire() (wasHeld bool, _ error) {
	h.client.waits.vacate(h.line)
	r := h.awaitRelease(h.sendRelease(h.client.renewals, h.claim.renew(h.restOfShortestHold, "FINAL")))
	wasHeld = slices.Equal(r.tokens(h.claim), h.tokens) || r.isRepeated && h.restOfShortestHold() <= 0
	if !wasHeld && (r.err == nil || isReply(r.err, "WRONGTYPE")) {
		h.awaitRelease(h.sendRelease(h.client.urgent, h.claim.unlock())) // other keys may still be held
	}
	return wasHeld, r.err
}

func (h *hold) restOfShortestHold() time.Duration {
	return h.claim.shortestHold - time.Since(h.granted)
}

func (h *hold) sendRelease(via *pipeline, r *request) *request {
	via.send(r.insist(max(h.claim.ttl, releaseLimit)))
	return r
}

// awaitRelease opens a connection for this one request if the client is closed.
func (h *hold) awaitRelease(request *request) reply {
	nodes := h.client.nodes
	r, ok := request.await(releaseLimit)
	if errors.Is(r.err, redis.ErrClosed) {
		nodes = nodes.reopen()
		defer nodes.close()
		newPipeline(nodes, 1).send(request)
		r, ok = request.await(releaseLimit)
	}
	if !ok {
		r.err = cmp.Or(nodes.outage(), ErrUnavailable)
	}
	return r
}
