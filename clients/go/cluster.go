package holdfast

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// The ids in INFO: those of the members of a cluster, or else that of a single server.
var idPatterns = []*regexp.Regexp{regexp.MustCompile(`(?m)^node\d+:id=(\w+)`), regexp.MustCompile(`(?m)^run_id:(\w+)`)}

// answer is the result of a probe. Without an error, a leader serves through the address.
type answer struct {
	address *redis.Options
	role    string
	ids     []string // nil if unknown
	err     error
}

func (a answer) isLeader() bool { return a.role == "master" }

// cluster remembers which cluster has the locks of a client. Only ids count, because another server can take over an
// address.
type cluster struct {
	reporter     *reporter
	isInfoDenied atomic.Bool // each further attempt would add to the ACL log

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

	return c.identify(address, func(args ...any) reply {
		return v.exchange(v.client, []*request{{args: args}}, maxTimeoutFactor*timeout)[0]
	})
}

// verify fails unless a new connection leads to this cluster.
func (c *cluster) verify(ctx context.Context, address *redis.Options, conn *redis.Conn) error {
	a := c.identify(address, func(args ...any) reply {
		value, err := conn.Do(ctx, args...).Result()
		return reply{value: value, err: err}
	})
	if a.err != nil {
		return a.err
	}
	return c.check(a)
}

func (c *cluster) identify(address *redis.Options, ask func(args ...any) reply) answer {
	hello := ask("HELLO", 2, "WITHIDS")
	isOld := isReply(hello.err, "ERR Syntax error") // a server before version 0.4
	if isOld {
		hello = ask("HELLO", 2)
	}
	a, told := answer{address: address, err: hello.err}, fields(hello.value)
	a.role, _ = told["role"].(string)
	if ids, _ := told["ids"].(string); ids != "" {
		a.ids = strings.Fields(ids)
	} else if isOld && a.err == nil && !c.isInfoDenied.Load() {
		r := ask("INFO", "server", "nodes")
		info, _ := r.value.(string)
		if a.ids = parseIDs(info); isTemporary(r.err) {
			a.err = r.err
		} else if isReply(r.err, "NOPERM") {
			c.isInfoDenied.Store(true)
		}
	}
	return a
}

func parseIDs(info string) (ids []string) {
	for _, pattern := range idPatterns {
		for _, match := range pattern.FindAllStringSubmatch(info, -1) {
			ids = append(ids, match[1])
		}
		if ids != nil {
			break
		}
	}
	return ids
}

// learn takes the answers of the first search, and fails if they come from separate servers.
func (c *cluster) learn(answers []answer) error {
	for i, a := range answers {
		for _, b := range answers[:i] {
			if areSeparate(a.ids, b.ids) {
				return fmt.Errorf("holdfast: %s", describeSeparate(b.address, a.address))
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range answers {
		c.remember(a)
	}
	return nil
}

// check returns an error if a comes from another cluster.
func (c *cluster) check(a answer) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !areSeparate(a.ids, c.known.ids) {
		c.remember(a)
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

// remember needs the mutex.
func (c *cluster) remember(a answer) {
	if c.mismatch = nil; a.ids == nil {
		return
	}
	// A leader of version 0.4 omits the permanent id.
	if i := slices.IndexFunc(c.known.ids, isPermanentID); i >= 0 && !slices.ContainsFunc(a.ids, isPermanentID) {
		a.ids = append(a.ids, c.known.ids[i])
	}
	c.known = a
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

func isPermanentID(id string) bool { return strings.HasPrefix(id, "cluster:") }

func areSeparate(a, b []string) bool {
	return a != nil && b != nil && !slices.ContainsFunc(a, func(id string) bool { return slices.Contains(b, id) })
}

func describeSeparate(a, b *redis.Options) string {
	return fmt.Sprintf("%s and %s are not nodes of the same cluster, so each grants its own locks", a.Addr, b.Addr)
}
