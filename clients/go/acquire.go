package holdfast

import (
	"context"
	"errors"
	"reflect"
	"runtime"
	"sync"
	"time"
	"weak"

	"github.com/redis/go-redis/v9"
)

// standaloneLimit is how long Acquire and its release wait for the reply to UNLOCK.
const standaloneLimit = 2 * time.Second

// Acquire takes a lock without a [Client]. It waits until ctx ends, also while no server answers. The lease is ttl. The
// options are further arguments of LOCK, such as "SHARED", "LIMIT", 3.
//
// It returns the errors of ctx and go-redis as they are, and the release of its lock reports only [ErrLost].
func Acquire(
	ctx context.Context, client redis.UniversalClient, key string, ttl time.Duration, options ...any,
) (*Lock, error) {
	claim := newClaim("", []string{key}, []Option{TTL(ttl)})
	claim.mode, claim.isStandalone = options, true
	lock, err := implicitClient(client).acquire(ctx, claim)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, context.DeadlineExceeded
	}
	return lock, err
}

// implicitClients lets the calls of Acquire with one client of go-redis share their connections.
var implicitClients = struct {
	sync.Mutex
	of map[redis.UniversalClient]weak.Pointer[Client]
}{of: map[redis.UniversalClient]weak.Pointer[Client]{}}

func implicitClient(rdb redis.UniversalClient) *Client {
	if !reflect.ValueOf(rdb).Comparable() {
		rdb = &struct{ redis.UniversalClient }{rdb} // a map key must be comparable
	}
	implicitClients.Lock()
	defer implicitClients.Unlock()
	c := implicitClients.of[rdb].Value()
	if c == nil {
		c = New(rdb)
		c.nodes.hasContact.Store(true) // so it never gives up on the address
		implicitClients.of[rdb] = weak.Make(c)
		runtime.AddCleanup(c, forgetImplicitClient, rdb)
	}
	return c
}

func forgetImplicitClient(rdb redis.UniversalClient) {
	implicitClients.Lock()
	defer implicitClients.Unlock()
	if implicitClients.of[rdb].Value() == nil {
		delete(implicitClients.of, rdb)
	}
}
