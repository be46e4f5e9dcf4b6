package holdfast

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

const (
	defaultTTL = 30 * time.Second
	minTTL     = 100 * time.Millisecond
	unlimited  = time.Duration(1 << 62)

	maxNameBytes = 64
)

// claim is what one owner asks for.
type claim struct {
	keys  []string
	owner string
	label string // the end of the owner; see Name
	mode  []any  // further arguments of LOCK
	began time.Time

	ttl, waitLimit, shortestHold, longestHold time.Duration

	isIndependent bool
	isCampaign    bool
	nesting
}

var processName = sync.OnceValue(func() string {
	host, _ := os.Hostname() // only for people who read the owner
	return fmt.Sprintf("%s:%d", host, os.Getpid())
})

func newClaim(prefix string, keys []string, options []Option) *claim {
	c := &claim{
		keys: make([]string, len(keys)), began: time.Now(),
		ttl: defaultTTL, waitLimit: unlimited, longestHold: unlimited,
	}
	for i, key := range keys {
		c.keys[i] = prefix + key
	}
	for _, apply := range options {
		apply(c)
	}
	c.ttl, c.owner = min(c.ttl, c.longestHold), processName()+":"+rand.Text()+c.label
	return c
}

func (c *claim) check() error {
	switch {
	case len(c.keys) == 0:
		return errors.New("holdfast: a lock needs a key")
	case c.longestHold < minTTL:
		return fmt.Errorf("holdfast: the longest hold must be at least %v, not %v", minTTL, c.longestHold)
	case c.ttl < minTTL:
		return fmt.Errorf("holdfast: the lease must be at least %v, not %v", minTTL, c.ttl)
	case c.shortestHold < 0 || c.shortestHold > c.longestHold:
		return fmt.Errorf("holdfast: the shortest hold must be between 0 and the longest, not %v", c.shortestHold)
	case c.isCampaign && c.isShared():
		return errors.New("holdfast: a leader cannot share its lock")
	}
	return nil
}

func (c *claim) isShared() bool { return len(c.mode) > 0 }
func (c *claim) mayWait() bool  { return c.waitLimit > 0 }

// target is equal for claims that want the same keys in the same mode.
type target struct{ key, rest string }

func (c *claim) target() target {
	if len(c.keys) == 1 && len(c.mode) == 0 {
		return target{key: c.keys[0]}
	}
	return target{key: c.keys[0], rest: fmt.Sprintf("%q%v", c.keys[1:], c.mode)}
}

func (c *claim) lock(how ...any) *request {
	r := c.request("LOCK", "MLOCK", 2+len(how)+len(c.mode))
	r.args = append(append(append(r.args, "PX", c.ttl.Milliseconds()), how...), c.mode...)
	return r
}

func (c *claim) lockBlocking(limit time.Duration) *request {
	r := c.lock("BLOCK", limit.Milliseconds())
	r.blocks = limit
	return r
}

// renew returns a request that waits only for earlier renewals of this owner.
func (c *claim) renew(lease lateMillis, last ...any) *request {
	r := c.request("LOCK", "MLOCK", 3+len(c.mode)+len(last))
	r.args = append(append(append(r.args, "PX", lease, "XX"), c.mode...), last...)
	r.keys = []string{c.owner}
	return r
}

func (c *claim) unlock() *request {
	return c.request("UNLOCK", "MUNLOCK", 0)
}

// request has room for so many options.
func (c *claim) request(forOneKey, forSeveral any, options int) *request {
	args := make([]any, 0, 3+len(c.keys)+options)
	if len(c.keys) == 1 {
		args = append(args, forOneKey)
	} else {
		args = append(args, forSeveral, len(c.keys))
	}
	for _, key := range c.keys {
		args = append(args, key)
	}
	return &request{args: append(args, c.owner), keys: c.keys}
}

func (c *claim) name() string {
	return strings.Join(c.keys, ", ")
}

// wrap adds the keys and the matching error of this package to err, unless it is nil.
func (c *claim) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("lock %s: %w", c.name(), classify(err))
}
