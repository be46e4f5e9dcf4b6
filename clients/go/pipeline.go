package holdfast

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxBatch = 256
	// With one batch at a time, a request would wait for the commit of the batch before, and then for its own.
	batchesInFlight        = 2
	hurriedBatchesInFlight = 16
	// A sender waits this long for more work, because a new goroutine must first grow its stack.
	lingerTime = 50 * time.Millisecond
)

// pipeline sends requests in batches, and repeats them until a node replies. Requests with a common key run in their
// order. Each batch in flight needs a connection. An unused pipeline has no goroutine.
type pipeline struct {
	nodes *nodes
	depth int           // the most batches in flight
	wake  chan struct{} // lingering senders receive from it

	isBlocking bool        // it uses the connections for requests that block
	isRenewing bool        // it goes first when batches must take turns
	hasReplied atomic.Bool // since its last failure

	mu       sync.Mutex
	queue    []*request
	inFlight map[string]struct{} // the keys of all batches that are under way
	senders  int                 // goroutines, each with one batch at a time
	hasFree  bool                // one of them is about to take a batch
}

func newPipeline(nodes *nodes, depth int) *pipeline {
	return &pipeline{nodes: nodes, depth: depth, wake: make(chan struct{}), inFlight: map[string]struct{}{}}
}

func newBlockingPipeline(nodes *nodes) *pipeline {
	p := newPipeline(nodes, 1)
	p.isBlocking = true
	return p
}

func newRenewalPipeline(nodes *nodes) *pipeline {
	p := newPipeline(nodes, 1)
	p.isRenewing = true
	return p
}

func (p *pipeline) send(r *request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue = append(p.queue, r)
	p.nodes.burst.countRequest()
	p.addSender(p.depth)
}

// hurry uses one more connection if r still waits for an earlier batch.
func (p *pipeline) hurry(r *request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !r.isInFlight {
		p.addSender(hurriedBatchesInFlight)
	}
}

// addSender needs the mutex.
func (p *pipeline) addSender(limit int) {
	if p.hasFree || p.senders >= limit || len(p.queue) == 0 || p.mustWait(p.queue[0]) {
		return
	}
	p.senders++
	p.hasFree = true
	select {
	case p.wake <- struct{}{}:
	default:
		go p.run()
	}
}

// call sends r, and waits for its reply until ctx ends.
func (p *pipeline) call(ctx context.Context, r *request) reply {
	r.replies = make(chan reply, 1)
	p.send(r)
	select {
	case reply := <-r.replies:
		return reply
	case <-ctx.Done():
		p.withdraw(r)
		return reply{err: context.Cause(ctx)}
	}
}

// withdraw prevents further attempts of r.
func (p *pipeline) withdraw(r *request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.isWithdrawn = true
}

// withdrawIfQueued reports whether it has withdrawn r, which then gets no reply.
func (p *pipeline) withdrawIfQueued(r *request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.isWithdrawn = !r.isInFlight
	return r.isWithdrawn
}

func (p *pipeline) isIdle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.senders == 0
}

func (p *pipeline) hasQueue() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.queue) > 0
}

func (p *pipeline) run() {
	var batch []*request
	for linger := time.NewTimer(lingerTime); ; {
		// The goroutines that were woken together with the first caller can join its batch.
		runtime.Gosched()
		if p.hasQueue() {
			p.nodes.burst.await()
		}

		// The turn comes first, so that the requests that arrive during the wait join the batch.
		p.beginTurn()
		if batch = p.take(batch[:0]); len(batch) > 0 {
			p.finish(batch, p.attempt(batch))
			continue
		}
		p.endTurn()

		linger.Reset(lingerTime)
		select {
		case <-p.wake:
		case <-linger.C:
			return
		}
	}
}

func (p *pipeline) beginTurn() {
	timeout := p.nodes.timeout
	if p.isRenewing {
		timeout = p.nodes.patience
	}
	if !p.isBlocking {
		p.nodes.turns.begin(p.isRenewing, timeout)
	}
}

func (p *pipeline) endTurn() {
	if !p.isBlocking {
		p.nodes.turns.end(p.isRenewing)
	}
}

// take fills the next batch. It ends before a request that must wait for another batch.
func (p *pipeline) take(batch []*request) []*request {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, taken := time.Now(), 0
	for ; taken < len(p.queue) && len(batch) < maxBatch && !p.mustWait(p.queue[taken]); taken++ {
		if r := p.queue[taken]; !r.isWithdrawn && (r.expires.IsZero() || now.Before(r.expires)) {
			r.isInFlight = true
			batch = append(batch, r)
		}
	}
	p.queue = slices.Delete(p.queue, 0, taken)
	for _, r := range batch {
		for _, key := range r.keys {
			p.inFlight[key] = struct{}{}
		}
	}
	p.hasFree = false
	if len(batch) == 0 {
		p.senders--
	}
	return batch
}

// mustWait needs the mutex.
func (p *pipeline) mustWait(r *request) bool {
	return slices.ContainsFunc(r.keys, func(key string) bool { _, ok := p.inFlight[key]; return ok })
}

// finish lets the later requests with the keys of batch begin.
func (p *pipeline) finish(batch, failed []*request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range batch {
		for _, key := range r.keys {
			delete(p.inFlight, key)
		}
	}
	for _, r := range failed {
		r.isInFlight = false
	}
	p.queue = slices.Insert(p.queue, 0, failed...)
	p.hasFree = true
}

// attempt delivers the replies of the current node, ends the turn, and returns the requests that need another attempt.
func (p *pipeline) attempt(batch []*request) []*request {
	v, failed, cause := p.nodes.current.Load(), batch, errNoNode
	if v != nil && v.ctx.Err() == nil {
		failed, cause = p.exchange(v, batch)
	}
	p.endTurn()
	if cause == nil {
		return nil
	}

	// A timeout is no refusal: a slow server needs more connections instead of fewer.
	if !p.isBlocking && !isTimeout(cause) && p.nodes.mayBeFull(v, cause) {
		p.nodes.turns.setShortage(shortageTime)
	}
	err := p.nodes.failOver(v, cause, failed[0].attempts)
	if err == nil {
		return failed
	}
	for _, r := range failed {
		r.replies <- reply{err: err, isRepeated: r.attempts > 0}
	}
	return nil
}

func (p *pipeline) exchange(v *visit, batch []*request) (failed []*request, cause error) {
	var blocks, replyTime time.Duration
	for _, r := range batch {
		blocks += r.blocks
	}
	client := v.client
	if p.isBlocking {
		client = v.blocking
	}

	replied := p.nodes.watch(v, blocks)
	replies := v.exchange(client, batch, p.nodes.timeout()+blocks)
	if replied(); blocks == 0 {
		replyTime = time.Since(replies[0].sent)
	}
	if !p.nodes.isFailure(replies[0].err) {
		p.nodes.succeeded(replyTime)
		p.nodes.burst.begin(len(batch), replyTime)
		p.hasReplied.Store(true)
	} else if p.hasReplied.Swap(false) {
		p.nodes.breaks.Add(1)
	}

	for i, r := range batch {
		switch {
		case !p.nodes.isFailure(replies[i].err):
			r.replies <- replies[i]
		case r.isOptional:
			r.replies <- reply{isSkipped: true}
		default:
			failed = append(failed, r)
			cause = replies[i].err
		}
	}
	return failed, cause
}
