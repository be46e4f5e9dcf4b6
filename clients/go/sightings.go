package holdfast

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// How long before its timeout a wait asks. Other waits share the answer for as long, because it lists the whole queue.
	sightingTime   = 250 * time.Millisecond
	maxSightedKeys = 8
)

// sightings finds out who holds a lock shortly before a wait for it ends, so that the error can say it without a delay.
type sightings struct {
	via      *pipeline
	isDenied atomic.Bool // each further attempt would add to the ACL log

	mu     sync.Mutex
	recent map[string]*sighting
}

// sighting has the holders of one key.
type sighting struct {
	key     string
	asked   time.Time
	holders atomic.Pointer[[]Holder] // nil until a reply has named one
}

func (ss *sightings) of(c *claim) (all []*sighting) {
	if ss.isDenied.Load() {
		return nil
	}
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for _, key := range c.keys[:min(len(c.keys), maxSightedKeys)] {
		if ss.recent[key] == nil {
			ss.recent[key] = &sighting{key: key, asked: time.Now()}
			go ss.ask(ss.recent[key])
		}
		all = append(all, ss.recent[key])
	}
	return all
}

func (ss *sightings) ask(s *sighting) {
	ctx, cancel := context.WithTimeout(context.Background(), sightingTime)
	defer cancel()
	r := ss.via.call(ctx, askForHolders(s.key))
	if holders := readHolders(r); holders != nil {
		s.holders.Store(&holders)
	} else if isReply(r.err, "NOPERM") {
		ss.isDenied.Store(true)
	}
	<-ctx.Done()
	ss.mu.Lock()
	defer ss.mu.Unlock()
	delete(ss.recent, s.key)
}

// busy returns ErrBusy, with a holder if one is known.
func busy(sightings []*sighting) error {
	for _, s := range sightings {
		if holders := s.holders.Load(); holders != nil {
			who, held := (*holders)[0].Owner, (*holders)[0].Held+time.Since(s.asked)
			if others := len(*holders) - 1; others > 0 {
				who += fmt.Sprintf(" and %d more", others)
			}
			return fmt.Errorf("%w: %s is held by %s, for %.1f s", ErrBusy, s.key, who, held.Seconds())
		}
	}
	return ErrBusy
}
