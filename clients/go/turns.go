package holdfast

import (
	"slices"
	"sync"
	"time"
)

// After a refused connection, batches take turns for this long before they try to open another one.
const shortageTime = 2 * time.Second

// turns admits one batch at a time while the client gets no new connection, and any number otherwise.
//
// go-redis lends a connection to one batch, and dials for the next instead of waiting. If that dial is refused, a retry
// succeeds only by chance, because a busy pipeline takes the open connection again as soon as it has returned it.
type turns struct {
	mu           sync.Mutex
	shortageEnds time.Time
	active       int    // batches that have their turn
	waiting      []turn // oldest first
}

// turn is the place of a waiting batch.
type turn struct {
	isRenewal bool
	begun     chan struct{}
}

func (ts *turns) setShortage(length time.Duration) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.shortageEnds = time.Now().Add(length)
}

// begin waits for a turn, which the caller must end. After timeout it takes one anyway, because the open connection may
// be dead while a new one would work.
func (ts *turns) begin(isRenewal bool, timeout func() time.Duration) {
	ts.mu.Lock()
	if ts.hasRoom() {
		ts.active++
		ts.mu.Unlock()
		return
	}
	own := turn{isRenewal, make(chan struct{})}
	ts.waiting = append(ts.waiting, own)
	ts.mu.Unlock()

	select {
	case <-own.begun:
	case <-time.After(timeout()):
		ts.mu.Lock()
		defer ts.mu.Unlock()
		if i := slices.Index(ts.waiting, own); i >= 0 {
			ts.admit(i)
		}
	}
}

// end passes the turn to a renewal. After a renewal, it passes it to the oldest batch, so that a client with many holds
// can still release them.
func (ts *turns) end(wasRenewal bool) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.active--
	for len(ts.waiting) > 0 && ts.hasRoom() {
		next := slices.IndexFunc(ts.waiting, func(t turn) bool { return t.isRenewal })
		if next < 0 || wasRenewal {
			next = 0
		}
		ts.admit(next)
	}
}

// hasRoom needs the mutex.
func (ts *turns) hasRoom() bool {
	return ts.active == 0 || time.Until(ts.shortageEnds) <= 0
}

// admit needs the mutex.
func (ts *turns) admit(i int) {
	ts.active++
	close(ts.waiting[i].begun)
	ts.waiting = slices.Delete(ts.waiting, i, i+1)
}
