package holdfast

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

var helloWithIDs = []any{"HELLO", 2, "WITHIDS"}

// answer is the result of a probe. Without an error, a leader serves through the address.
type answer struct {
	address *redis.Options
	role    string
	ids     []string // empty unless the server is holdfast
	err     error
}

func (a answer) isLeader() bool { return a.role == "master" }

// cluster remembers which cluster has the locks of a client. Only ids count, because another server can take over an
// address.
type cluster struct {
	reporter *reporter

	mu       sync.Mutex
	known    answer
	mismatch error // the result of the latest check
	warned   map[string]bool
}

func newCluster(r *reporter) *cluster {
	return &cluster{reporter: r, warned: map[string]bool{}}
}

// probe uses a new connection.
func (c *cluster) probe(ctx context.Context, address *redis.Options, timeout time.Duration) answer {
	v := visitAt(ctx, address, timeout, nil)
	defer v.cancel()
	context.AfterFunc(v.ctx, func() { _ = v.end() })

	return identify(address, v.exchange(v.client, []*request{{args: helloWithIDs}}, maxTimeoutFactor*timeout)[0])
}

// verify fails unless a new connection leads to this cluster.
func (c *cluster) verify(ctx context.Context, address *redis.Options, conn *redis.Conn) error {
	value, err := conn.Do(ctx, helloWithIDs...).Result()
	a := identify(address, reply{value: value, err: err})
	if a.err != nil {
		return a.err
	}
	return c.check(a)
}

func identify(address *redis.Options, hello reply) answer {
	if isReply(hello.err, "ERR Syntax error") { // Redis does not know WITHIDS
		return answer{address: address}
	}
	told := fields(hello.value)
	role, _ := told["role"].(string)
	ids, _ := told["ids"].(string)
	return answer{address, role, strings.Fields(ids), hello.err}
}

// learn takes the answers of the first search, and fails unless they come from one cluster of holdfast.
func (c *cluster) learn(answers []answer) error {
	for i, a := range answers {
		if len(a.ids) == 0 {
			return fmt.Errorf("%s: %w", a.address.Addr, ErrNotHoldfast)
		}
		for _, b := range answers[:i] {
			if areSeparate(a.ids, b.ids) {
				return fmt.Errorf("holdfast: %s", describeSeparate(b.address, a.address))
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known = answers[0]
	return nil
}

// check returns an error if a comes from another cluster.
func (c *cluster) check(a answer) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !areSeparate(a.ids, c.known.ids) {
		c.known, c.mismatch = a, nil
		return nil
	}
	name, conflict := a.address.Addr, describeSeparate(c.known.address, a.address)
	if name == c.known.address.Addr {
		conflict = name + " now belongs to another cluster, which grants its own locks"
	}
	if !c.warned[name] {
		c.warned[name] = true
		c.reporter.warn(conflict, "ignored", name)
	}
	c.mismatch = fmt.Errorf("%s. If the cluster was replaced on purpose, restart this client", conflict)
	return c.mismatch
}

func (c *cluster) lastMismatch() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mismatch
}

// adopt changes to the cluster at a majority of the addresses, if there is one, and returns its answers. Call it only
// if no address reports the known cluster.
func (c *cluster) adopt(strangers []answer, addresses []*redis.Options) []answer {
	c.mu.Lock()
	defer c.mu.Unlock()
	listed := map[string]bool{}
	for _, address := range addresses {
		listed[address.Addr] = true
	}
	for _, candidate := range strangers {
		var group []answer
		votes := map[string]bool{}
		for _, a := range strangers {
			if !areSeparate(a.ids, candidate.ids) {
				group, votes[a.address.Addr] = append(group, a), true
			}
		}
		if 2*len(votes) > len(listed) {
			c.known, c.mismatch = candidate, nil
			clear(c.warned)
			c.reporter.warn("using the new cluster, which most addresses now report", "at", candidate.address.Addr)
			return group
		}
	}
	return nil
}

func areSeparate(a, b []string) bool {
	return !slices.ContainsFunc(a, func(id string) bool { return slices.Contains(b, id) })
}

func describeSeparate(a, b *redis.Options) string {
	return fmt.Sprintf("%s and %s are not nodes of the same cluster, so each grants its own locks", a.Addr, b.Addr)
}
