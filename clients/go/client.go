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
	"log/slog"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// Version is the version of this package.
const Version = "0.13.0"

const (
	cleanupLimit  = time.Second // for the requests that are under way at Close
	closeInterval = 2 * time.Millisecond
)

// Config has the settings of a client. The zero value is the default.
type Config struct {
	// Username and Password apply to each URL that has none. With Password, a single word before @ is the user.
	Username, Password string
	// TLS turns TLS on for all URLs. Without it, rediss:// trusts the certificates of the system.
	TLS *tls.Config
	// Timeout is the silence after which the client replaces a connection. The default is two seconds.
	Timeout time.Duration
	// KeyPrefix is put before each key.
	KeyPrefix string
	// Logger gets warnings, and nothing while all is well. The default is [slog.Default].
	Logger *slog.Logger
	// Listener gets each grant, refusal, release and loss.
	Listener Listener
}

// Client takes locks. It is safe for concurrent use, and one is enough for a process: any number of holds and waits
// share ten connections. Only renewals open more, if the server is slow.
type Client struct {
	prefix   string
	reporter *reporter
	nodes    *nodes
	// urgent carries releases, and the requests whose turn has come. Other waits cannot delay it.
	urgent   *pipeline
	renewals *pipeline
	waits    *waits
	leases   leases

	// Drain ends only the outer calls. The inner ones come from the work of an open hold.
	outer, inner gate
}

// Connect returns a client for the nodes in urls, which commas separate. A URL is
// [redis[s]://][USER:PASSWORD@]HOST[:PORT][/DB] or unix://PATH. One without a scheme or a login takes that of the first.
// The first request opens a connection. config may be nil.
func Connect(urls string, config *Config) (*Client, error) {
	config = cmp.Or(config, &Config{})
	addresses, err := parseURLs(urls, config)
	if err != nil {
		return nil, err
	}
	return newClient(addresses, nil, config)
}

// New returns a client that sends its requests through rdb: a plain, failover or cluster client of go-redis.
// Observers take their connections from the pool of rdb, and can leave none for renewals if the server is full.
func New(rdb redis.UniversalClient) *Client {
	c, _ := NewWithConfig(rdb, nil) // the default is valid
	return c
}

// NewWithConfig is like [New]. The login and TLS are those of rdb, so config must not have them.
func NewWithConfig(rdb redis.UniversalClient, config *Config) (*Client, error) {
	config = cmp.Or(config, &Config{})
	if config.Username != "" || config.Password != "" || config.TLS != nil {
		return nil, errors.New("holdfast: set the login and TLS in the client of go-redis")
	}
	return newClient(nil, rdb, config)
}

func newClient(addresses []*redis.Options, rdb redis.UniversalClient, config *Config) (*Client, error) {
	if config.Timeout < 0 {
		return nil, errors.New("holdfast: the timeout is negative")
	}
	c := &Client{prefix: config.KeyPrefix, reporter: &reporter{config.Logger, config.Listener}}
	c.nodes = newNodes(addresses, rdb, config.Timeout, c.reporter)
	c.leases.nodes = c.nodes
	c.urgent = newPipeline(c.nodes, batchesInFlight)
	c.renewals = newRenewalPipeline(c.nodes)
	c.inner.open, c.inner.shutDown = context.WithCancel(context.Background())
	c.outer.open, c.outer.shutDown = context.WithCancel(c.inner.open)
	c.waits = newWaits(c.inner.open, c.nodes, c.urgent)
	return c, nil
}

// Lock waits in the queue of key until it has the lock, or ctx ends. After that, ctx has no effect on the lock.
//
// If the deadline of ctx ends the wait, the error matches [context.DeadlineExceeded], and also [ErrBusy],
// [ErrUnavailable] or [ErrDeadlock].
//
// To take a lock inside another one, derive ctx from [Lock.Context]. The server can then report a deadlock, and the
// context of the inner lock ends when the outer lock is lost.
func (c *Client) Lock(ctx context.Context, key string, options ...Option) (*Lock, error) {
	return c.LockAll(ctx, []string{key}, options...)
}

// LockAll is like [Client.Lock], and takes all keys or none. While it waits, it holds none of them.
func (c *Client) LockAll(ctx context.Context, keys []string, options ...Option) (*Lock, error) {
	claim := newClaim(c.prefix, keys, options)
	if err := claim.check(); err != nil {
		return nil, err
	}
	if len(keys) > 1 && c.nodes.isSharded {
		return nil, errors.New("holdfast: a redis.Ring cannot lock several keys at once")
	}
	return c.acquire(ctx, claim)
}

// Drain ends all waits and refuses new ones, renews the held locks until their release, and then closes the client. If
// ctx ends first, it closes the client at once, and returns the error of ctx.
//
// A request whose context derives from an open lock is still served, so that the work of that lock can finish.
// Other waits fail with [ErrClosed], so shut down your HTTP server first if its waiting requests should be served.
func (c *Client) Drain(ctx context.Context) error {
	c.outer.close()
	err := waitUntil(ctx, c.leases.isEmpty)
	return cmp.Or(err, c.Close())
}

// Close ends all waits and observers. Locks that are still held are lost: their work may still run, so they stay on the
// server until their release, or until their leases end. Close does not close the client that was given to [New].
// It allows cancelled waits up to a second to leave the queue.
func (c *Client) Close() error {
	c.outer.close()
	c.inner.close()
	for _, hold := range c.leases.all() {
		hold.end(LossClosed)
	}
	ctx, cancel := context.WithTimeout(c.nodes.open, cleanupLimit)
	defer cancel()
	for _, p := range slices.Concat([]*pipeline{c.urgent, c.renewals, c.waits.ordinary}, c.waits.spares[:]) {
		_ = waitUntil(ctx, p.isIdle) // what is left on the server ends with its lease
	}
	return c.nodes.close()
}

func waitUntil(ctx context.Context, isDone func() bool) error {
	for !isDone() {
		if !sleep(ctx, closeInterval) {
			return ctx.Err()
		}
	}
	return nil
}

func (c *Client) acquire(ctx context.Context, claim *claim) (_ *Lock, err error) {
	defer func() {
		if err = claim.wrap(err); err != nil {
			c.reporter.tell(Event{Kind: EventRefused, Err: err}, claim, claim.began)
		}
	}()
	if err := cmp.Or(claim.nestIn(ctx, c), ctx.Err()); err != nil {
		return nil, err
	}
	gate := &c.outer
	if claim.isInsideHold(c) {
		gate = &c.inner
	}
	if !gate.enter() {
		return nil, ErrClosed
	}
	defer gate.calls.Done()

	grant, err := c.waits.await(gate.open, claim)
	if err != nil {
		return nil, err
	}
	return newLock(c, claim, grant), nil
}
