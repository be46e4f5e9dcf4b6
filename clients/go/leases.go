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
	// Between two checks of all holds, because a pool can lose connections all the time.
	checkPause = time.Second
)

// leases has the held locks of a client. It corrects their timers, which do not count a suspension of the machine,
// and renews them after a lost connection, because the server may have restarted without its data.
type leases struct {
	nodes *nodes

	mu         sync.Mutex
	holds      map[*hold]struct{}
	isWatching bool
}

func (ls *leases) add(h *hold) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if !ls.isWatching {
		ls.holds, ls.isWatching = map[*hold]struct{}{}, true
		ls.nodes.hasHolds.Store(true)
		go ls.watch(time.Now(), ls.nodes.generation())
	}
	ls.holds[h] = struct{}{}
}

func (ls *leases) remove(h *hold) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	delete(ls.holds, h)
}

func (ls *leases) isEmpty() bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return len(ls.holds) == 0
}

func (ls *leases) all() []*hold {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return slices.Collect(maps.Keys(ls.holds))
}

func (ls *leases) watch(last time.Time, checked generation) {
	var checkedAt time.Time
	for ls.keepsWatching() {
		time.Sleep(clockInterval)
		now := time.Now()
		if now.Round(0).Sub(last)-now.Sub(last) > clockTolerance {
			for _, h := range ls.all() {
				h.tend()
			}
		}
		last = now

		if current := ls.nodes.generation(); current != checked && now.Sub(checkedAt) >= checkPause {
			checked = current
			checkedAt = now
			for _, h := range ls.all() {
				h.renewNow()
			}
		}
	}
}

func (ls *leases) keepsWatching() bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.isWatching = len(ls.holds) > 0
	ls.nodes.hasHolds.Store(ls.isWatching)
	return ls.isWatching
}

// elapsed reads two clocks: the monotonic one stops while the machine is suspended, and the other can step back.
func elapsed(since time.Time) time.Duration {
	now := time.Now()
	return max(now.Sub(since), now.Round(0).Sub(since))
}
