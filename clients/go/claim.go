package holdfast

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	defaultTTL = 30 * time.Second
	minTTL     = 100 * time.Millisecond

	// The server reads an owner OUTER~~INNER as a lock inside that of OUTER, up to this length.
	nestingSeparator = "~~"
	maxNestedOwner   = 1024
)

// An Option changes how a lock is taken.
type Option func(*claim)

// TTL sets the lease: how long the lock outlives a holder that has crashed. The default is 30 seconds.
func TTL(ttl time.Duration) Option {
	return func(c *claim) { c.ttl = ttl }
}

// Shared takes the lock as a reader, together with other readers.
func Shared() Option {
	return func(c *claim) {
		if !c.isShared() {
			c.mode = []any{"SHARED"}
		}
	}
}

// Limit takes the lock as a semaphore with at most n holders.
func Limit(n int) Option {
	return func(c *claim) { c.mode = []any{"SHARED", "LIMIT", n} }
}

// NoWait makes one attempt, which fails with [ErrBusy] if the lock is not free.
func NoWait() Option {
	return func(c *claim) { c.noWait = true }
}

// Independent says that the lock in the context does not enclose this one: its holder does not wait for this work.
func Independent() Option {
	return func(c *claim) { c.isIndependent = true }
}

// claim is what one owner asks for.
type claim struct {
	keys          []string
	owner         string
	ttl           time.Duration
	mode          []any // further arguments of LOCK
	noWait        bool
	isIndependent bool
	enclosing     *Lock
}

var processName = sync.OnceValue(func() string {
	host, _ := os.Hostname() // only for people who read the owner
	return fmt.Sprintf("%s:%d", host, os.Getpid())
})

func newOwner() string {
	return processName() + ":" + rand.Text()
}

func newClaim(keys []string, options []Option) (*claim, error) {
	c := &claim{keys: slices.Clone(keys), owner: newOwner(), ttl: defaultTTL}
	for _, apply := range options {
		apply(c)
	}
	switch {
	case len(keys) == 0:
		return nil, errors.New("holdfast: a lock needs a key")
	case c.ttl < minTTL:
		return nil, fmt.Errorf("holdfast: the lease must be at least %v, not %v", minTTL, c.ttl)
	}
	return c, nil
}

// nestIn makes the owner a part of the work of outer, which may be nil.
func (c *claim) nestIn(outer *Lock) {
	if outer == nil || outer.held.Err() != nil || c.isIndependent {
		return
	}
	c.enclosing = outer
	if owner := outer.claim.owner + nestingSeparator + rand.Text(); len(owner) <= maxNestedOwner {
		c.owner = owner
	}
}

func (c *claim) waitsForEnclosing() bool {
	isClaimed := func(key string) bool { return slices.Contains(c.keys, key) }
	for outer := c.enclosing; outer != nil && !c.noWait; outer = outer.claim.enclosing {
		canShare := c.isShared() && outer.claim.isShared()
		if !canShare && outer.held.Err() == nil && slices.ContainsFunc(outer.claim.keys, isClaimed) {
			return true
		}
	}
	return false
}

func (c *claim) isShared() bool {
	return len(c.mode) > 0
}

// line is equal for claims that differ only in owner and lease.
func (c *claim) line() line {
	if len(c.keys) == 1 && len(c.mode) == 0 {
		return line{key: c.keys[0]}
	}
	return line{key: c.keys[0], rest: fmt.Sprintf("%q%v", c.keys[1:], c.mode)}
}

type line struct{ key, rest string }

func (c *claim) lock(how ...any) *request {
	r := c.request("LOCK", 2+len(how)+len(c.mode))
	r.args = append(append(append(r.args, "PX", c.ttl.Milliseconds()), how...), c.mode...)
	return r
}

func (c *claim) lockBlocking(limit time.Duration) *request {
	r := c.lock("BLOCK", limit.Milliseconds())
	r.blocks = limit
	return r
}

// unlock returns a request that is repeated for at most limit.
func (c *claim) unlock(limit time.Duration) *request {
	r := c.request("UNLOCK", 0)
	r.expires, r.replies = time.Now().Add(limit), make(chan reply, 1)
	return r
}

// request has room for so many options.
func (c *claim) request(name string, options int) *request {
	args := make([]any, 0, 3+len(c.keys)+options)
	if len(c.keys) == 1 {
		args = append(args, name)
	} else {
		args = append(args, "M"+name, len(c.keys))
	}
	for _, key := range c.keys {
		args = append(args, key)
	}
	return &request{args: append(args, c.owner), keys: c.keys}
}

// wrap adds the keys to err, unless it is nil.
func (c *claim) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("lock %s: %w", strings.Join(c.keys, ", "), err)
}
