package holdfast

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	failoverPause = 50 * time.Millisecond
	// After whole rounds of failures, the timeout grows up to this factor, so that a slow cluster still serves.
	maxTimeoutFactor = 3
	// The longer timeout lasts this long after the last failure. Under overload, each move would add to the load.
	failureMemory = 30 * time.Second
	// Each observer needs a connection, and must never take the last one from the renewals.
	poolSize = 4096
)

// nodes chooses the node that all connections of a client use.
type nodes struct {
	clients   []redis.UniversalClient
	timeout   time.Duration
	areOwned  bool
	isSharded bool
	isClosed  atomic.Bool

	mu         sync.Mutex
	moves      int
	failures   int // recent ones
	failedAt   time.Time
	lastErr    error
	hasContact bool // a server has replied, so the addresses are right
}

// visit is the stay at one node.
type visit struct {
	client  redis.UniversalClient
	timeout time.Duration
	number  int
}

func nodesOf(rdb redis.UniversalClient) *nodes {
	_, isSharded := rdb.(*redis.Ring)
	return &nodes{clients: []redis.UniversalClient{rdb}, timeout: defaultTimeout, isSharded: isSharded}
}

func nodesAt(urls string, config *Config) (*nodes, error) {
	if config.Timeout < 0 {
		return nil, errors.New("holdfast: the timeout is negative")
	}
	n := &nodes{timeout: cmp.Or(config.Timeout, defaultTimeout), areOwned: true}
	var all []*redis.Options
	for i, url := range strings.Split(urls, ",") {
		if url = strings.TrimSpace(url); url != "" && !strings.Contains(url, "://") {
			url = "redis://" + url
		}
		options, err := redis.ParseURL(url)
		if err != nil {
			// err can quote the password.
			return nil, fmt.Errorf("holdfast: URL %d is not redis[s]://[USER:PASSWORD@]HOST[:PORT][/DB]", i+1)
		}
		if all = append(all, options); options.DB != all[0].DB {
			return nil, errors.New("holdfast: all URLs must name the same database")
		}
	}
	for _, options := range all {
		options.Username = cmp.Or(options.Username, config.Username)
		options.Password = cmp.Or(options.Password, config.Password)
		options.TLSConfig = cmp.Or(config.TLS, options.TLSConfig)
		options.Protocol, options.DisableIdentity, options.PoolSize = 2, true, poolSize
		// This package limits each attempt, and makes the next one at another node.
		options.MaxRetries, options.DialerRetries = -1, 1
		options.ContextTimeoutEnabled, options.ReadTimeout = true, maxTimeoutFactor*n.timeout+blockTime
		n.clients = append(n.clients, redis.NewClient(options))
	}
	return n, nil
}

func (n *nodes) current() visit {
	n.mu.Lock()
	defer n.mu.Unlock()
	if time.Since(n.failedAt) > failureMemory {
		n.failures = 0
	}
	factor := min(1+n.failures/len(n.clients), maxTimeoutFactor)
	return visit{n.clients[n.moves%len(n.clients)], time.Duration(factor) * n.timeout, n.moves}
}

func (n *nodes) succeeded() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastErr, n.hasContact = nil, true
}

// failed moves to the next node, unless another connection has already ended this visit.
func (n *nodes) failed(v visit, err error) {
	if cluster, ok := v.client.(*redis.ClusterClient); ok {
		cluster.ReloadState(context.Background()) // by itself, it can stay with a dead leader for a minute
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hasContact = n.hasContact || isFromServer(err)
	if v.number == n.moves {
		n.moves++
		n.failures++
		n.lastErr, n.failedAt = err, time.Now()
	}
}

// outage returns ErrUnavailable with its reason, or nil if the last attempt has succeeded.
func (n *nodes) outage() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.lastErr == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, n.lastErr)
}

// seemWrong reports whether no server has ever replied, although a request has tried each address twice.
func (n *nodes) seemWrong(attempts int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.hasContact && attempts >= 2*len(n.clients)
}

func (n *nodes) close() (err error) {
	if !n.isClosed.Swap(true) && n.areOwned {
		for _, client := range n.clients {
			err = errors.Join(err, client.Close())
		}
	}
	return err
}
