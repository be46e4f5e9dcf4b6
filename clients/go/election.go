package holdfast

import (
	"context"
	"fmt"
	"iter"
	"strings"
)

// Leader is the winner of an election. The zero value says that no candidate leads.
type Leader struct {
	// Name is what the leader gave to [Client.Campaign].
	Name string
	// Token grows with each new leader.
	Token int64
}

// Campaign waits until the caller leads the election on key. It leads for as long as it holds the lock. Observers see
// name, for example the address of the caller.
func (c *Client) Campaign(ctx context.Context, key, name string, options ...Option) (*Lock, error) {
	claim := newClaim(c.prefix, []string{key}, options)
	claim.owner, claim.isCampaign = name+"/"+strings.TrimSuffix(claim.owner, claim.label), true
	if err := claim.check(); err != nil {
		return nil, err
	}
	return c.acquire(ctx, claim)
}

// Observe yields the present leader of the election on key, and then each change. It can miss a leader, but never the
// present one. The sequence ends with an error, such as that of ctx. Each observer uses one connection.
func (c *Client) Observe(ctx context.Context, key string) iter.Seq2[Leader, error] {
	key = c.prefix + key
	return func(yield func(Leader, error) bool) {
		connection := newBlockingPipeline(c.nodes)
		// No leader has the token 1, so the first reply comes at once.
		for known := int64(1); ; {
			args := []any{"LOCKWATCH", key, known, "BLOCK", blockTime.Milliseconds()}
			r := connection.call(ctx, &request{args: args, blocks: blockTime})
			if r.err != nil {
				yield(Leader{}, fmt.Errorf("observe %s: %w", key, classify(r.err)))
				return
			}
			if pair, ok := r.value.([]any); ok && len(pair) == 2 {
				known, _ = pair[0].(int64)
				name, _ := pair[1].(string)
				if i := strings.LastIndexByte(name, '/'); i >= 0 {
					name = name[:i]
				}
				if !yield(Leader{name, known}, nil) {
					return
				}
			}
		}
	}
}
