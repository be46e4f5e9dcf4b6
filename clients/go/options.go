package holdfast

import (
	"strings"
	"time"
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
	return WaitAtMost(0)
}

// WaitAtMost limits the wait, which then fails with [ErrBusy] or [ErrUnavailable]. Unlike a deadline of the context, it
// does not limit the work of [Client.Do]. The first reply may take a second with any limit, so that a short limit still
// gets a free lock. Zero or less means [NoWait].
func WaitAtMost(limit time.Duration) Option {
	return func(c *claim) { c.waitLimit = max(limit, 0) }
}

// HoldAtMost frees the lock this long after its grant, also if the work hangs. The client signals the loss a tenth of
// the lease earlier.
func HoldAtMost(limit time.Duration) Option {
	return func(c *claim) { c.longestHold = limit }
}

// HoldAtLeast keeps the lock on the server until this long after its grant. An earlier release does not wait for that.
// With [Client.TryDo], a job that several machines start at about the same time runs once.
func HoldAtLeast(duration time.Duration) Option {
	return func(c *claim) { c.shortestHold = duration }
}

// Name says which code asks for the lock. Its first 64 bytes become the end of the owner, which the dashboard shows.
// [Client.Campaign] ignores it, because a candidate has a name of its own.
func Name(name string) Option {
	if name = strings.ToValidUTF8(name[:min(len(name), maxNameBytes)], ""); name != "" {
		name = " " + name
	}
	return func(c *claim) { c.label = name }
}

// Independent says that the lock in the context does not enclose this one: its holder does not wait for this work.
func Independent() Option {
	return func(c *claim) { c.isIndependent = true }
}
