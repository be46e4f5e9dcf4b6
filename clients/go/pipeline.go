package holdfast

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	maxBatch = 256
	// With one batch at a time, a request would wait for the commit of the batch before, and then for its own.
	maxBatchesInFlight = 3
)

// request is a command that is safe to repeat.
type request struct {
	args    []any
	keys    []string      // it does not overtake an earlier request with one of these
	blocks  time.Duration // how long a healthy server may delay the reply
	expires time.Time     // when the pipeline stops repeating it; zero: never
	replies chan reply    // has room for the one reply; nil if nobody reads it

	// The mutex of the pipeline guards the rest.
	attempts    int
	isInFlight  bool // stays true after the reply
	isWithdrawn bool
}

type reply struct {
	value      any
	err        error
	sent       time.Time // the server ran the request after this time
	isRepeated bool      // the request may have run before
}

// tokens returns the fencing tokens in a reply to LOCK or MLOCK, or nil if it grants nothing.
func (r reply) tokens() (tokens []int64) {
	values, ok := r.value.([]any)
	if !ok {
		values = []any{r.value}
	}
	for _, value := range values {
		if token, ok := value.(int64); ok {
			tokens = append(tokens, token)
		}
	}
	return tokens
}

// pipeline sends requests in batches, and repeats them until a node replies. Requests with a common key run in their
// order. While it is empty, it has no goroutine.
type pipeline struct {
	nodes *nodes

	mu       sync.Mutex
	queue    []*request
	inFlight map[string]struct{} // the keys of all batches that are under way
	senders  int                 // goroutines, each with one batch at a time
	hasFree  bool                // one of them is about to take a batch
}

func (p *pipeline) send(r *request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue = append(p.queue, r)
	if !p.hasFree && p.senders < maxBatchesInFlight && p.canTake() {
		p.senders++
		p.hasFree = true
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

func (p *pipeline) run() {
	for {
		// The goroutines that were woken together with the first caller can join its batch.
		runtime.Gosched()
		batch := p.take()
		if len(batch) == 0 {
			return
		}
		p.finish(batch, p.attempt(batch))
	}
}

// take returns the next batch. It ends before a request that must wait for another batch.
func (p *pipeline) take() (batch []*request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	for p.canTake() && len(batch) < maxBatch {
		r := p.queue[0]
		p.queue[0], p.queue = nil, p.queue[1:]
		if !r.isWithdrawn && (r.expires.IsZero() || now.Before(r.expires)) {
			r.attempts++
			r.isInFlight = true
			batch = append(batch, r)
		}
	}
	if p.inFlight == nil {
		p.inFlight = map[string]struct{}{}
	}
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

// canTake needs the mutex.
func (p *pipeline) canTake() bool {
	isInFlight := func(key string) bool { _, ok := p.inFlight[key]; return ok }
	return len(p.queue) > 0 && !slices.ContainsFunc(p.queue[0].keys, isInFlight)
}

// finish lets the later requests with the keys of batch begin.
func (p *pipeline) finish(batch, failed []*request) {
	if len(failed) > 0 {
		time.Sleep(failoverPause)
	}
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

// attempt delivers the replies of the current node, and returns the requests that need another attempt.
func (p *pipeline) attempt(batch []*request) (failed []*request) {
	visit := p.nodes.current()
	replies := p.exchange(visit, batch)
	if i := slices.IndexFunc(replies, func(r reply) bool { return isTemporary(r.err) }); i >= 0 {
		p.nodes.failed(visit, replies[i].err)
	} else {
		p.nodes.succeeded()
	}
	for i, r := range batch {
		reply := replies[i]
		if isTemporary(reply.err) {
			if !p.nodes.seemWrong(r.attempts) {
				failed = append(failed, r)
				continue
			}
			reply.err = fmt.Errorf("%w: %w", ErrUnavailable, reply.err)
		}
		if r.replies != nil {
			r.replies <- reply
		}
	}
	return failed
}

func (p *pipeline) exchange(v visit, batch []*request) []reply {
	if p.nodes.isClosed.Load() {
		return slices.Repeat([]reply{{err: redis.ErrClosed}}, len(batch))
	}
	timeout := v.timeout
	for _, r := range batch {
		timeout += r.blocks
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	pipe, cmds := v.client.Pipeline(), make([]*redis.Cmd, len(batch))
	for i, r := range batch {
		cmds[i] = redis.NewCmd(ctx, r.args...)
		_ = pipe.Process(ctx, singleAttempt{cmds[i]}) // only appends
	}
	sent := time.Now()
	_, batchErr := pipe.Exec(ctx)

	replies := make([]reply, len(batch))
	for i, cmd := range cmds {
		value, err := cmd.Result()
		if errors.Is(err, redis.Nil) {
			err = nil
		} else if value == nil && err == nil {
			err = batchErr // go-redis does not store a failed login in the commands
		}
		replies[i] = reply{value, err, sent, batch[i].attempts > 1}
	}
	return replies
}

// singleAttempt keeps go-redis from repeating a command unnoticed. A repeated UNLOCK would look like a lost lock.
type singleAttempt struct{ *redis.Cmd }

func (singleAttempt) NoRetry() bool { return true }

// receive waits for a reply for at most limit.
func receive(replies <-chan reply, limit time.Duration) (r reply, ok bool) {
	select {
	case r = <-replies:
		return r, true
	case <-time.After(limit):
		return r, false
	}
}
