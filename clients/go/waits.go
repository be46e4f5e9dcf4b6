package holdfast

import (
	"cmp"
	"container/list"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	placeTTL       = 30 * time.Second
	repeatInterval = 5 * time.Second
	attemptLimit   = 10 * time.Second // of NoWait
	leaveLimit     = 2 * time.Second

	// For a server that refuses QUEUE.
	fallbackTime = time.Minute
	blockTime    = time.Second
	maxBlocked   = 4
	pollInterval = 100 * time.Millisecond
)

// waits has the owners of a client that wait for a lock.
//
// LOCK with QUEUE gives an owner a place and replies at once. The server publishes the owner when its turn comes, and
// the same request then takes the lock. A message is only a hint: nothing but a reply grants a lock.
//
// If the server refuses QUEUE, only the first waiter of each line asks, with BLOCK.
type waits struct {
	open             context.Context
	nodes            *nodes
	urgent, ordinary *pipeline
	channel          string

	mu            sync.Mutex
	byOwner       map[string]*waiter
	lines         map[line]*list.List // of *waiter, by claim.line, oldest first
	arrivals      int
	blocked       int
	fallbackUntil time.Time
	isListening   bool
	isSubscribed  bool
}

// method is how a request waits.
type method int

const (
	trying   method = iota // not at all
	queueing               // with QUEUE
	blocking               // with BLOCK, on a connection of its own
	polling                // with the shortest BLOCK, which keeps the place
)

// waiter has at most one request under way. The mutex of waits guards it.
type waiter struct {
	claim   *claim
	arrival int
	line    line
	place   *list.Element
	replies chan reply

	pending *request
	method  method    // of the last request
	via     *pipeline // of the last request
	again   *pipeline // where to ask once more, because a hint has overtaken the reply
}

func newWaits(open context.Context, nodes *nodes, urgent *pipeline) *waits {
	return &waits{
		open: open, nodes: nodes, urgent: urgent, ordinary: &pipeline{nodes: nodes},
		channel: "holdfast_queue:" + rand.Text(),
		byOwner: map[string]*waiter{}, lines: map[line]*list.List{},
	}
}

// await returns the reply that grants the claim. After an error, the owner leaves the queue.
func (ws *waits) await(ctx context.Context, claim *claim) (reply, error) {
	if claim.noWait {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, attemptLimit)
		defer cancel()
	}
	w := ws.add(claim)
	grant, err := ws.awaitGrant(ctx, w)
	ws.remove(w)
	if err != nil && (!claim.noWait || !errors.Is(err, ErrBusy)) {
		ws.leave(w)
	}
	return grant, err
}

func (ws *waits) awaitGrant(ctx context.Context, w *waiter) (reply, error) {
	repeat := time.NewTicker(repeatInterval)
	defer repeat.Stop()
	wasRefused := false
	for {
		select {
		case r := <-w.replies:
			// After a late reply, little of the lease may be left. The next request renews it.
			if r.tokens() != nil && elapsed(r.sent) < w.claim.ttl/3 {
				return r, nil
			}
			pause, err := ws.keepWaiting(w, r)
			if err != nil {
				return reply{}, err
			}
			wasRefused = r.value == nil
			repeat.Reset(pause)
		case <-repeat.C:
			ws.repeat(w)
		case <-ws.open.Done():
			return reply{}, ErrClosed
		case <-ctx.Done():
			return reply{}, ws.explain(ctx.Err(), w, wasRefused)
		}
	}
}

// explain adds to the error of a context why the wait has reached its deadline.
func (ws *waits) explain(err error, w *waiter, wasRefused bool) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	reason := ErrUnavailable
	if wasRefused || ws.isFallingBack() && !w.claim.noWait {
		reason = ErrBusy
	}
	return fmt.Errorf("%w: %w", cmp.Or(ws.nodes.outage(), reason), err)
}

// keepWaiting handles a reply without a usable grant. It returns the time until the next repetition.
func (ws *waits) keepWaiting(w *waiter, r reply) (time.Duration, error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	switch {
	case w.method == queueing && refusesQueue(r.err):
		ws.fallbackUntil = time.Now().Add(fallbackTime)
		w.again = ws.ordinary
	case r.err != nil:
		return 0, r.err
	case r.value != nil:
		w.again = ws.urgent
	case w.method == trying:
		return 0, ErrBusy
	case w.method == blocking:
		w.again = ws.ordinary
	case w.method == queueing && !ws.isListening:
		ws.isListening = true
		go ws.listen()
	}
	ws.settle(w)
	if w.again != nil {
		ws.ask(w, w.again)
	}
	if w.method == polling {
		return pollInterval, nil
	}
	// Above 1,000 waits the repetitions slow down, so that new requests do not wait for them.
	return min(repeatInterval*time.Duration(max(len(ws.byOwner)/1000, 1)), placeTTL/2), nil
}

func (ws *waits) add(claim *claim) *waiter {
	w := &waiter{claim: claim, line: claim.line(), replies: make(chan reply, 1)}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.lines[w.line] == nil {
		ws.lines[w.line] = list.New()
	}
	ws.arrivals++
	w.arrival, w.place = ws.arrivals, ws.lines[w.line].PushBack(w)
	ws.byOwner[claim.owner] = w
	ws.ask(w, ws.ordinary)
	return w
}

func (ws *waits) remove(w *waiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.settle(w)
	delete(ws.byOwner, w.claim.owner)
	line, wasFirst := ws.lines[w.line], w.place.Prev() == nil
	if line.Remove(w.place); line.Len() == 0 {
		delete(ws.lines, w.line)
	} else if wasFirst && (w.method != queueing || ws.isFallingBack()) {
		ws.ask(line.Front().Value.(*waiter), ws.ordinary)
	}
}

// leave gives up the place of a removed waiter, or the lock that it was granted meanwhile.
func (ws *waits) leave(w *waiter) {
	if w.via == nil {
		return
	}
	limit := max(placeTTL, w.claim.ttl)
	if w.method == blocking {
		ws.urgent.send(w.claim.unlock(limit)) // ends the blocked request
	}
	// In the same pipeline, UNLOCK cannot overtake the last LOCK.
	unlock := w.claim.unlock(limit)
	w.via.send(unlock)
	if ws.nodes.outage() == nil {
		receive(unlock.replies, leaveLimit)
	}
}

func (ws *waits) repeat(w *waiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w.pending == nil {
		ws.ask(w, ws.ordinary)
	}
}

// repeatAll keeps the order of arrival, in case the server has forgotten it.
func (ws *waits) repeatAll() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for _, w := range slices.SortedFunc(maps.Values(ws.byOwner), func(a, b *waiter) int { return a.arrival - b.arrival }) {
		ws.ask(w, ws.ordinary)
	}
}

func (ws *waits) takeTurn(owner string) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w := ws.byOwner[owner]; w != nil {
		ws.ask(w, ws.urgent)
	}
}

// anticipateTurn asks for the likely successor of a claim that is being released. If that request travels with the
// release, the hand-over costs one commit instead of two.
func (ws *waits) anticipateTurn(released *claim) {
	name := released.line()
	ws.mu.Lock()
	defer ws.mu.Unlock()
	// Without a subscription, older places may have ended, and the successor would overtake them.
	if line := ws.lines[name]; line != nil && (ws.isSubscribed || ws.isFallingBack()) {
		ws.ask(line.Front().Value.(*waiter), ws.urgent)
	}
}

// ask sends the request of w, now or after the reply that is under way. The caller holds the mutex.
func (ws *waits) ask(w *waiter, via *pipeline) {
	if w.pending != nil && (via != ws.urgent || w.via != ws.ordinary || !w.via.withdrawIfQueued(w.pending)) {
		if w.again != ws.urgent {
			w.again = via
		}
		return
	}
	w.pending, w.again = nil, nil
	var r *request
	switch {
	case w.claim.noWait:
		w.method, r = trying, w.claim.lock()
	case !ws.isFallingBack():
		w.method, r = queueing, w.claim.lock("QUEUE", placeTTL.Milliseconds(), ws.channel)
	case w.place.Prev() != nil:
		return
	case ws.blocked < maxBlocked:
		ws.blocked++
		w.method, r, via = blocking, w.claim.lockBlocking(blockTime), &pipeline{nodes: ws.nodes}
	default:
		w.method, r, via = polling, w.claim.lockBlocking(time.Millisecond), ws.ordinary
	}
	r.replies = w.replies
	w.pending, w.via = r, via
	via.send(r)
}

// settle ends the pending request of w. The caller holds the mutex.
func (ws *waits) settle(w *waiter) {
	if w.pending == nil {
		return
	}
	w.via.withdraw(w.pending)
	w.pending = nil
	if w.method == blocking {
		ws.blocked--
	}
}

// isFallingBack needs the mutex. A subscription of a Ring would hear only one of its shards.
func (ws *waits) isFallingBack() bool {
	return ws.nodes.isSharded || time.Now().Before(ws.fallbackUntil)
}
