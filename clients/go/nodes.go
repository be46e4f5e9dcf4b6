package holdfast

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	defaultTimeout = 2 * time.Second
	minPatience    = 300 * time.Millisecond
	failoverPause  = 50 * time.Millisecond
	// After failures, the timeout grows up to this factor, so that a slow cluster still serves.
	maxTimeoutFactor = 3
	// The longer timeout lasts this long after the last failure. Under overload, each repetition would add to the load.
	failureMemory = 30 * time.Second
)

var errNoNode = errors.New("no node has answered")

// nodes chooses the node that all connections of a client use.
type nodes struct {
	addresses   []*redis.Options // none if the client of go-redis is the user's
	baseTimeout time.Duration
	isSharded   bool
	reporter    *reporter
	cluster     *cluster
	open        context.Context
	shutDown    context.CancelFunc

	current    atomic.Pointer[visit] // nil before the first search; changes under mu
	hasContact atomic.Bool           // a server has replied, so the addresses are right
	searching  chan struct{}         // has one element during a search, and guards chosenAt
	chosenAt   time.Time
	burst      burst // of all pipelines
	turns      turns // of the pipelines that do not block

	hasHolds    atomic.Bool
	breaks      atomic.Uint32 // how often a pipeline that had worked has failed
	seeksLeader atomic.Bool   // in the background

	mu        sync.Mutex
	replyTime time.Duration // smoothed
	failures  int           // recent ones
	failedAt  time.Time
	lastErr   error
}

// newNodes takes either addresses or rdb.
func newNodes(addresses []*redis.Options, rdb redis.UniversalClient, timeout time.Duration, r *reporter) *nodes {
	n := &nodes{
		addresses: addresses, baseTimeout: cmp.Or(timeout, defaultTimeout), reporter: r,
		cluster: newCluster(r), searching: make(chan struct{}, 1),
	}
	n.open, n.shutDown = context.WithCancel(context.Background())
	switch len(addresses) {
	case 0:
		_, n.isSharded = rdb.(*redis.Ring)
		n.current.Store(visitThrough(n.open, rdb))
	case 1:
		n.current.Store(visitAt(n.open, addresses[0], n.baseTimeout, nil)) // a single address is its own majority
	}
	return n
}

// reopen returns an open copy of closed nodes that have served a request.
func (n *nodes) reopen() *nodes {
	last := n.current.Load()
	again := newNodes(n.addresses, last.client, n.baseTimeout, n.reporter)
	if again.cluster = n.cluster; again.hasChoice() {
		again.current.Store(visitAt(again.open, last.address, n.baseTimeout, n.cluster))
	}
	return again
}

func (n *nodes) areOwned() bool  { return len(n.addresses) > 0 }
func (n *nodes) hasChoice() bool { return len(n.addresses) > 1 }

// timeout is the silence after which a connection counts as dead.
func (n *nodes) timeout() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.failures > 0 && time.Since(n.failedAt) > failureMemory {
		n.failures = 0
	}
	return time.Duration(min(1+n.failures, maxTimeoutFactor)) * n.baseTimeout
}

// patience is the silence after which the client asks the other nodes.
func (n *nodes) patience() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return min(max(4*n.replyTime, minPatience), n.baseTimeout)
}

// succeeded takes the time of the reply, or zero if the server was free to delay it.
func (n *nodes) succeeded(replyTime time.Duration) {
	n.hasContact.Store(true)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.lastErr = nil; replyTime > 0 {
		n.replyTime += (replyTime - n.replyTime) / 8
	}
}

// isFailure reports whether another attempt, perhaps at another node, can avoid err.
func (n *nodes) isFailure(err error) bool {
	return err != nil && (isTemporary(err) || n.hasChoice() && refusesLogin(err))
}

// failOver prepares the next attempt after a failure at v, which is nil before the first search. It returns an error if
// further attempts are useless.
func (n *nodes) failOver(v *visit, cause error, attempts int) error {
	if n.open.Err() != nil {
		return redis.ErrClosed
	}
	if v != nil {
		n.recordFailure(v, cause)
		if cluster, ok := v.client.(*redis.ClusterClient); ok {
			cluster.ReloadState(context.Background()) // by itself, it can stay with a dead leader for a minute
		}
	}

	if n.hasChoice() && n.mayBeFull(v, cause) {
		// The search can last for as long as the node is full, and an open connection can serve the request meanwhile.
		go n.seekLeader(v)
	} else if n.hasChoice() {
		if err := n.choose(n.open, &search{nodes: n, from: v}, time.Now()); err != nil || n.current.Load() != v {
			return err
		} else if refusesLogin(cause) {
			return cause
		}
	} else if !n.hasContact.Load() && attempts >= 2 {
		return unavailable(cause)
	}
	time.Sleep(failoverPause)
	return nil
}

// mayBeFull reports whether holds depend on open connections of v, and cause may only concern a new one.
func (n *nodes) mayBeFull(v *visit, cause error) bool {
	if v == nil || !n.hasHolds.Load() || isFromServer(cause) && !isReply(cause, serverFull) {
		return false
	}
	open, _ := v.connections()
	return open > 0
}

// seekLeader never moves to a follower, which is not worth giving up open connections that may still work.
func (n *nodes) seekLeader(from *visit) {
	if n.seeksLeader.CompareAndSwap(false, true) {
		defer n.seeksLeader.Store(false)
		_ = n.choose(n.open, &search{nodes: n, from: from, needsLeader: true}, time.Now())
	}
}

// generation changes when the client moves to another node, or loses a connection.
type generation struct {
	visit *visit
	lost  uint32
}

// generation needs a current node.
func (n *nodes) generation() generation {
	v := n.current.Load()
	_, closed := v.connections()
	return generation{v, closed + n.breaks.Load()}
}

func (n *nodes) recordFailure(v *visit, err error) {
	if isFromServer(err) {
		n.hasContact.Store(true)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if v == n.current.Load() {
		n.failures++
		n.lastErr, n.failedAt = err, time.Now()
	}
}

// watch looks for a better node while a reply of v is overdue. A healthy server may delay that reply for blocks.
func (n *nodes) watch(v *visit, blocks time.Duration) (replied func()) {
	if !n.hasChoice() {
		return func() {}
	}
	silent, cancel := context.WithCancel(context.Background())
	patience := n.patience()
	timer := time.AfterFunc(blocks+patience, func() {
		for ok := true; ok; ok = sleep(silent, failoverPause) {
			if n.choose(silent, &search{nodes: n, from: v}, time.Now().Add(-patience)) != nil {
				return // the request stays in flight until its timeout
			}
		}
	})
	return func() { timer.Stop(); cancel() }
}

// choose runs s, unless the client has left s.from, or has chosen it again after since.
func (n *nodes) choose(ctx context.Context, s *search, since time.Time) error {
	from := s.from
	select {
	case n.searching <- struct{}{}:
		defer func() { <-n.searching }()
	case <-ctx.Done():
		return nil
	}
	if n.current.Load() != from || n.chosenAt.After(since) {
		return nil
	}
	best, err := s.run(ctx)
	if best == nil {
		return err
	}
	n.chosenAt = time.Now()
	if (from == nil || from.address != best) && n.moveTo(best) && from != nil {
		n.reporter.warn("moved to another node", "from", from.address.Addr, "to", best.Addr)
		go from.end()
	}
	return nil
}

// moveTo returns false after close.
func (n *nodes) moveTo(address *redis.Options) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.open.Err() != nil {
		return false
	}
	n.current.Store(visitAt(n.open, address, n.baseTimeout, n.cluster))
	n.turns.setShortage(0)
	return true
}

// outage returns ErrUnavailable with its reason, or nil if the last attempt has succeeded.
func (n *nodes) outage() error {
	mismatch := n.cluster.lastMismatch()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.lastErr == nil {
		return nil
	}
	return unavailable(cmp.Or(mismatch, n.lastErr))
}

func (n *nodes) close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	wasOpen := n.open.Err() == nil
	n.shutDown()
	if v := n.current.Load(); v != nil && wasOpen {
		return v.end()
	}
	return nil
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, pause time.Duration) bool {
	select {
	case <-time.After(pause):
		return true
	case <-ctx.Done():
		return false
	}
}
