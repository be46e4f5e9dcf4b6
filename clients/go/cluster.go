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

// cluster knows which addresses share their locks.
type cluster struct {
	isInfoDenied atomic.Bool // each further attempt would add to the ACL log

	mu              sync.Mutex
	ids             []string
	trusted, warned map[*redis.Options]bool
}

func newCluster() *cluster {
	return &cluster{trusted: map[*redis.Options]bool{}, warned: map[*redis.Options]bool{}}
}

// probe uses a new connection.
func (c *cluster) probe(ctx context.Context, address *redis.Options, timeout time.Duration) answer {
	v := visitAt(ctx, address, timeout)
	defer v.cancel()
	context.AfterFunc(v.ctx, func() { _ = v.end() })

	ask := func(args ...any) reply { return v.exchange([]*request{{args: args}}, maxTimeoutFactor*timeout)[0] }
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

// admit reports whether the client may move from current to the address of a. A trusted address may have new ids,
// because its server can be restarted or restored.
func (c *cluster) admit(a answer, current *redis.Options, r *reporter) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.trusted[a.address] || !areSeparate(a.ids, c.ids) {
		c.remember(a)
		return true
	}
	if !c.warned[a.address] {
		c.warned[a.address] = true
		r.warn(describeSeparate(current, a.address), "ignored", a.address.Addr)
	}
	return false
}

// remember needs the mutex.
func (c *cluster) remember(a answer) {
	if a.ids != nil {
		c.ids, c.trusted[a.address] = a.ids, true
	}
}

func (c *cluster) trust(address *redis.Options) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trusted[address] = true
}

func areSeparate(a, b []string) bool {
	return a != nil && b != nil && !slices.ContainsFunc(a, func(id string) bool { return slices.Contains(b, id) })
}

func describeSeparate(a, b *redis.Options) string {
	return fmt.Sprintf("%s and %s are not nodes of the same cluster, so each grants its own locks", a.Addr, b.Addr)
}
