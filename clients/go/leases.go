package holdfast

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	clockInterval  = 100 * time.Millisecond
	clockTolerance = 10 * time.Millisecond
)

// leases has the held locks of a client. It corrects their timers, which do not count a suspension of the machine.
type leases struct {
	mu         sync.Mutex
	locks      map[*Lock]struct{}
	isWatching bool
}

func (ls *leases) add(lock *Lock) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if !ls.isWatching {
		ls.locks, ls.isWatching = map[*Lock]struct{}{}, true
		go ls.watchClocks(time.Now())
	}
	ls.locks[lock] = struct{}{}
}

func (ls *leases) remove(lock *Lock) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	delete(ls.locks, lock)
}

func (ls *leases) all() []*Lock {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return slices.Collect(maps.Keys(ls.locks))
}

func (ls *leases) watchClocks(last time.Time) {
	for ls.keepsWatching() {
		time.Sleep(clockInterval)
		now := time.Now()
		if now.Round(0).Sub(last)-now.Sub(last) > clockTolerance {
			for _, lock := range ls.all() {
				lock.tend()
			}
		}
		last = now
	}
}

func (ls *leases) keepsWatching() bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.isWatching = len(ls.locks) > 0
	return ls.isWatching
}

// elapsed reads two clocks: the monotonic one stops while the machine is suspended, and the other can step back.
func elapsed(since time.Time) time.Duration {
	now := time.Now()
	return max(now.Sub(since), now.Round(0).Sub(since))
}
