// Package holdfast takes locks on a holdfast server. It renews their leases, follows a failover, and cancels a context
// when a lock is lost.
//
//	locks, err := holdfast.Connect("redis://a,redis://b,redis://c", nil)
//	...
//	lock, err := locks.Lock(ctx, "orders:42")
//	if err != nil {
//		return err
//	}
//	return errors.Join(work(lock.Context(), lock.Token), lock.Release())
//
// Each call takes the lock as a new owner, so goroutines exclude each other as processes do.
package holdfast

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// Version is the version of this package.
const Version = "0.2.0"

const defaultTimeout = 2 * time.Second

// Config has the settings of [Connect] that a URL cannot carry, or should not.
type Config struct {
	// Username and Password apply to each URL that has none.
	Username, Password string
	// TLS turns TLS on for all URLs. Without it, rediss:// trusts the certificates of the system.
	TLS *tls.Config
	// Timeout is how long a node may take to reply before the client tries the next one. The default is two seconds.
	Timeout time.Duration
}

// Client takes locks. It is safe for concurrent use, and one is enough for a process: any number of holds and waits
// share seven connections at most.
type Client struct {
	nodes *nodes
	// urgent carries renewals, releases, and the requests whose turn has come. Other waits cannot delay it.
	urgent *pipeline
	waits  *waits
	leases leases

	mu       sync.Mutex // orders the start of a call and Close
	calls    sync.WaitGroup
	open     context.Context
	shutDown context.CancelFunc
}

// Connect returns a client for the nodes in urls, which commas separate. A URL is
// [redis[s]://][USER:PASSWORD@]HOST[:PORT][/DB] or unix://PATH. The first request opens a connection. config may be nil.
func Connect(urls string, config *Config) (*Client, error) {
	nodes, err := nodesAt(urls, cmp.Or(config, &Config{}))
	if err != nil {
		return nil, err
	}
	return newClient(nodes), nil
}

// New returns a client that sends its requests through rdb: a plain, failover or cluster client of go-redis.
func New(rdb redis.UniversalClient) *Client {
	return newClient(nodesOf(rdb))
}

func newClient(nodes *nodes) *Client {
	c := &Client{nodes: nodes, urgent: &pipeline{nodes: nodes}}
	c.open, c.shutDown = context.WithCancel(context.Background())
	c.waits = newWaits(c.open, nodes, c.urgent)
	return c
}

// Lock waits in the queue of key until it has the lock, or ctx ends. After that, ctx has no effect on the lock.
//
// If the deadline of ctx ends the wait, the error matches [context.DeadlineExceeded], and also [ErrBusy] or
// [ErrUnavailable].
//
// To take a lock inside another one, derive ctx from [Lock.Context]. The server can then report a deadlock.
func (c *Client) Lock(ctx context.Context, key string, options ...Option) (*Lock, error) {
	return c.LockAll(ctx, []string{key}, options...)
}

// LockAll is like [Client.Lock], and takes all keys or none. While it waits, it holds none of them.
func (c *Client) LockAll(ctx context.Context, keys []string, options ...Option) (*Lock, error) {
	claim, err := newClaim(keys, options)
	if err != nil {
		return nil, err
	}
	if len(keys) > 1 && c.nodes.isSharded {
		return nil, errors.New("holdfast: a redis.Ring cannot lock several keys at once")
	}
	claim.nestIn(c.enclosing(ctx))
	// A context that cannot end belongs to work that outlives the enclosing lock.
	if ctx.Done() != nil && claim.waitsForEnclosing() {
		return nil, claim.wrap(ErrDeadlock)
	}
	lock, err := c.acquire(ctx, claim)
	return lock, claim.wrap(classify(err))
}

// Do calls work while it holds the lock of key. The context of work ends with ctx, and when the lock is lost. Do
// returns the errors of [Client.Lock], work and [Lock.Release].
func (c *Client) Do(
	ctx context.Context, key string, work func(ctx context.Context, token int64) error, options ...Option,
) (err error) {
	lock, err := c.Lock(ctx, key, options...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Release()) }()

	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, enclosingKey{c}, lock))
	defer cancel(nil)
	context.AfterFunc(lock.held, func() { cancel(context.Cause(lock.held)) })
	return work(ctx, lock.Token)
}

// Close ends all waits and observers. Locks that are still held are lost: their work may still run, so they stay on the
// server until their leases end. Close does not close the client that was given to [New].
func (c *Client) Close() error {
	c.mu.Lock()
	c.shutDown()
	c.mu.Unlock()

	c.calls.Wait()
	for _, lock := range c.leases.all() {
		lock.end(ErrLost)
	}
	return c.nodes.close()
}

func (c *Client) acquire(ctx context.Context, claim *claim) (*Lock, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if !c.beginCall() {
		return nil, ErrClosed
	}
	defer c.calls.Done()

	grant, err := c.waits.await(ctx, claim)
	if err != nil {
		return nil, err
	}
	return newLock(ctx, c, claim, grant), nil
}

func (c *Client) beginCall() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open.Err() != nil {
		return false
	}
	c.calls.Add(1)
	return true
}

// enclosingKey finds the innermost lock of a client in a context.
type enclosingKey struct{ client *Client }

func (c *Client) enclosing(ctx context.Context) *Lock {
	lock, _ := ctx.Value(enclosingKey{c}).(*Lock)
	return lock
}
