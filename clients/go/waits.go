package holdfast

import (
	"container/list"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	placeTTL       = 30 * time.Second
	repeatInterval = 5 * time.Second

	maxBlocked   = 4
	blockTime    = time.Second
	minBlockTime = 10 * time.Millisecond
	// For this long after a refusal, a request for the same target begins with BLOCK.
	busyMemory = time.Second

	// For a server that refuses QUEUE.
	fallbackTime = time.Minute
	pollInterval = 100 * time.Millisecond
)

// waits has the owners of a client that wait for a lock.
//
// LOCK with QUEUE gives an owner a place and replies at once. The server publishes the owner when its turn comes, and
// the same request then takes the lock. A message is only a hint: nothing but a reply grants a lock.
//
// That hand-over costs two commits, and one with BLOCK only one. So the first waiter of a line asks once with BLOCK. If
// the server refuses QUEUE, it always does, and the others do not ask.
type waits struct {
	open             context.Context
	nodes            *nodes
	urgent, ordinary *pipeline
	spares           [maxBlocked]*pipeline // for BLOCK
	channel          string
	queueArgs        []any
	sightings        sightings

	mu            sync.Mutex
	byOwner       map[string]*waiter
	lines         map[target]*line
	arrivals      int
	freeSpares    []*pipeline
	lastBusy      target
	lastBusyAt    time.Time
	fallbackUntil time.Time
	isListening   bool
	isSubscribed  bool
}

// line has the owners of one target.
type line struct {
	target  target
	waiters list.List // of *waiter, oldest first
	holds   int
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
	line    *line
	place   *list.Element
	replies chan reply

	sightings []*sighting // only the goroutine of the caller uses them

	pending    *request
	method     method    // of the last request
	via        *pipeline // of the last request; nil if the server cannot know the owner
	again      *pipeline // where to ask once more, because a hint has overtaken the reply
	wasRefused bool
	hasBlocked bool
}

func (w *waiter) isFirst() bool { return w.place.Prev() == nil }

func newWaits(open context.Context, nodes *nodes, urgent *pipeline) *waits {
	ws := &waits{
		open: open, nodes: nodes, urgent: urgent, ordinary: newPipeline(nodes, batchesInFlight),
		channel: "holdfast_queue:" + rand.Text(),
		byOwner: map[string]*waiter{}, lines: map[target]*line{},
	}
	ws.sightings.via, ws.sightings.recent = ws.ordinary, map[string]*sighting{}
	ws.queueArgs = []any{"QUEUE", placeTTL.Milliseconds(), ws.channel}
	for i := range ws.spares {
		ws.spares[i] = newBlockingPipeline(nodes)
	}
	ws.freeSpares = slices.Clone(ws.spares[:])
	return ws
}

func (ws *waits) add(claim *claim) *waiter {
	w, target := &waiter{claim: claim, replies: make(chan reply, 1)}, claim.target()
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if w.line = ws.lines[target]; w.line == nil {
		w.line = &line{target: target}
		ws.lines[target] = w.line
	}
	ws.arrivals++
	w.arrival, w.place = ws.arrivals, w.line.waiters.PushBack(w)
	ws.byOwner[claim.owner] = w
	if wasBusy := target == ws.lastBusy && claim.began.Sub(ws.lastBusyAt) < busyMemory; !wasBusy || !ws.blockOnce(w) {
		ws.ask(w, ws.ordinary)
	}
	return w
}

// keepWaiting handles a reply without a usable grant. It returns the time until the next repetition.
func (ws *waits) keepWaiting(w *waiter, r reply) (time.Duration, error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.settle(w)
	if !r.isSkipped {
		w.wasRefused = r.value == nil && r.err == nil
	}

	switch {
	case w.method == queueing && refusesQueue(r.err):
		ws.fallbackUntil = time.Now().Add(fallbackTime)
		w.again = ws.ordinary
	case r.err != nil:
		return 0, r.err
	case r.tokens(w.claim) != nil:
		w.again = ws.urgent
	case r.value != nil:
		return 0, fmt.Errorf("%w: unexpected reply %v", ErrNotHoldfast, r.value)
	case w.method == trying:
		w.via = nil
		return 0, ErrBusy
	case w.method == blocking:
		w.again = ws.urgent // the place lasts only for a second
	case w.method == polling:
	case ws.blockOnce(w):
		ws.lastBusy, ws.lastBusyAt = w.line.target, r.sent
	case !ws.isListening:
		ws.isListening = true
		go ws.listen()
	}
	if w.again != nil {
		ws.ask(w, w.again)
	}
	if w.method == polling {
		return pollInterval, nil
	}
	// Above 1,000 waits the repetitions slow down, so that new requests do not wait for them.
	return min(repeatInterval*time.Duration(max(len(ws.byOwner)/1000, 1)), placeTTL/2), nil
}

// isBusy reports whether w waits for another owner, and not for its first reply.
func (ws *waits) isBusy(w *waiter) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return w.wasRefused
}

// admit turns a waiter that has its grant into a hold of its line.
func (ws *waits) admit(w *waiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w.line.holds++
	ws.settle(w)
	ws.remove(w)
}

// vacate ends a hold, and asks for its likely successor. If that request travels with the release, the hand-over costs
// one commit instead of two.
func (ws *waits) vacate(l *line) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	l.holds--
	// Without a subscription, older places may have ended, and the successor would overtake them.
	if next := ws.firstOrForget(l); next != nil && (ws.isSubscribed || ws.isFallingBack()) {
		ws.ask(next, ws.urgent)
	}
}

// leave gives up the place of a waiter, or the lock that it was granted meanwhile.
func (ws *waits) leave(w *waiter) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	defer ws.remove(w)
	if w.via == nil {
		return
	}
	limit := max(placeTTL, w.claim.ttl)
	unlock := func(via *pipeline) *request {
		r := w.claim.unlock().insist(limit)
		via.send(r)
		return r
	}
	if w.pending == nil {
		unlock(ws.ordinary)
		return
	}
	// In the same pipeline, UNLOCK cannot overtake the last LOCK.
	w.via.withdraw(w.pending)
	last := unlock(w.via)
	if w.method != blocking {
		return
	}
	go func() {
		last.await(limit)
		ws.mu.Lock()
		defer ws.mu.Unlock()
		ws.settle(w)
	}()
	unlock(ws.ordinary) // ends the blocked request
}

// remove needs the mutex.
func (ws *waits) remove(w *waiter) {
	delete(ws.byOwner, w.claim.owner)
	wasFirst := w.isFirst()
	w.line.waiters.Remove(w.place)
	// No message will call a waiter that has no place on the server.
	if next := ws.firstOrForget(w.line); next != nil && wasFirst && (next.method != queueing || ws.isFallingBack()) {
		ws.ask(next, ws.ordinary)
	}
}

// firstOrForget returns the first waiter of l, or nil. It forgets an unused line, and needs the mutex.
func (ws *waits) firstOrForget(l *line) *waiter {
	if first := l.waiters.Front(); first != nil {
		return first.Value.(*waiter)
	}
	if l.holds == 0 {
		delete(ws.lines, l.target)
	}
	return nil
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

// ask sends the request of w, now or after the reply that is under way. It needs the mutex.
func (ws *waits) ask(w *waiter, via *pipeline) {
	if w.pending != nil && (via != ws.urgent || w.via != ws.ordinary || !w.via.withdrawIfQueued(w.pending)) {
		if w.again != ws.urgent {
			w.again = via
		}
		return
	}
	switch {
	case !w.claim.mayWait():
		w.send(trying, w.claim.lock(), via)
	case !ws.isFallingBack():
		w.send(queueing, w.claim.lock(ws.queueArgs...), via)
	case !w.isFirst():
		w.method, w.pending, w.again, w.wasRefused = trying, nil, nil, true
	case len(ws.freeSpares) > 0:
		ws.block(w)
	default:
		w.send(polling, w.claim.lockBlocking(time.Millisecond), ws.ordinary)
	}
}

// blockOnce sends BLOCK if that can save a commit, and takes no connection from the user's client. It needs the mutex.
func (ws *waits) blockOnce(w *waiter) bool {
	isUseful := !w.hasBlocked && w.isFirst() && w.line.holds == 0 && w.blockTime() >= minBlockTime
	if !isUseful || !ws.nodes.areOwned() || len(ws.freeSpares) == 0 {
		return false
	}
	ws.block(w)
	return true
}

// block needs the mutex, and a free spare.
func (ws *waits) block(w *waiter) {
	r := w.claim.lockBlocking(w.blockTime())
	r.isOptional = !ws.isFallingBack() // if a full server refuses the connection, the waiter continues with QUEUE

	last := len(ws.freeSpares) - 1
	w.send(blocking, r, ws.freeSpares[last])
	w.hasBlocked, ws.freeSpares = true, ws.freeSpares[:last]
}

// blockTime is so short that a grant is still fresh, and that a refusal arrives before the limit.
func (w *waiter) blockTime() time.Duration {
	return max(min(blockTime, w.claim.ttl/4, w.claim.timeLeft()/2), time.Millisecond)
}

func (w *waiter) send(method method, r *request, via *pipeline) {
	r.replies = w.replies
	w.method, w.pending, w.via, w.again = method, r, via, nil
	via.send(r)
}

// settle notes that the pending request of w has ended. It needs the mutex.
func (ws *waits) settle(w *waiter) {
	if w.pending = nil; w.method == blocking {
		ws.freeSpares = append(ws.freeSpares, w.via)
	}
}

// isFallingBack needs the mutex. A subscription of a Ring would hear only one of its shards.
func (ws *waits) isFallingBack() bool {
	return ws.nodes.isSharded || !ws.fallbackUntil.IsZero() && time.Now().Before(ws.fallbackUntil)
}
