package holdfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// Holder is an owner that holds a lock.
type Holder struct {
	Owner string
	// Token is the fencing token, or 0 if the lock has none.
	Token int64
	// Held is how long the key has been locked. For a shared lock, that can include earlier holders.
	Held time.Duration
	// Left is the rest of the lease. It is negative if the lock has no lease.
	Left time.Duration
}

// Holders returns the holders of key, at most 1,000; none if the lock is free. The user needs the right +locks|get.
func (c *Client) Holders(ctx context.Context, key string) ([]Holder, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, attemptLimit, ErrUnavailable)
	defer cancel()
	key = c.prefix + key
	r := c.waits.ordinary.call(ctx, askForHolders(key))
	if errors.Is(r.err, ErrUnavailable) {
		r.err = cmp.Or(c.nodes.outage(), r.err)
	}
	if r.err != nil {
		return nil, fmt.Errorf("holders of %s: %w", key, classify(r.err))
	}
	return readHolders(r), nil
}

func askForHolders(key string) *request {
	return &request{args: []any{"LOCKS", "GET", key}, keyIndex: 2}
}

func readHolders(r reply) (holders []Holder) {
	lock := fields(r.value)
	entries, _ := lock["holders"].([]any)
	for _, entry := range entries {
		entry := fields(entry)
		holder := Holder{Held: millis(lock["held-ms"]), Left: millis(entry["left-ms"])}
		holder.Owner, _ = entry["owner"].(string)
		holder.Token, _ = entry["token"].(int64)
		holders = append(holders, holder)
	}
	return holders
}

func millis(value any) time.Duration {
	count, _ := value.(int64)
	return time.Duration(count) * time.Millisecond
}
