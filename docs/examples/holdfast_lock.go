// Package holdfast has a lock for go-redis. It renews its lease, and cancels a context when it is lost. Copy this file.
//
//	lock, err := holdfast.Acquire(ctx, client, "orders:42", 30*time.Second)
//	if err != nil {
//		return err
//	}
//	return errors.Join(work(lock.Context(), lock.Token), lock.Release())
package holdfast

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	block      = time.Second // shorter than the read timeout of the client
	retry      = 100 * time.Millisecond
	unlockTime = 2 * time.Second
)

// ErrLost says that the lock was lost before its release, so another owner may have worked at the same time.
var ErrLost = errors.New("holdfast: the lock was lost")

// Lock is a held lock.
type Lock struct {
	Key, Owner string
	// The fencing token.
	Token int64

	client  redis.UniversalClient
	ttl     time.Duration
	request []any
	// When the last request that got the token was sent.
	confirmed atomic.Pointer[time.Time]
	held      context.Context
	end       context.CancelCauseFunc
	released  sync.Once
	wasLost   bool
}

// Acquire waits for the lock until ctx ends. After that, ctx has no effect on the lock. The lease is ttl. The options
// are further arguments of LOCK, such as "SHARED", "LIMIT", 3.
func Acquire(
	ctx context.Context, client redis.UniversalClient, key string, ttl time.Duration, options ...any,
) (*Lock, error) {
	lock := &Lock{Key: key, Owner: rand.Text(), client: client, ttl: ttl}
	lock.request = slices.Concat([]any{"LOCK", key, lock.Owner, "PX", ttl.Milliseconds()}, options)
	for {
		sent := time.Now()
		token, err := lock.ask(ctx, slices.Concat(lock.request, []any{"BLOCK", block.Milliseconds()}))
		if err != nil {
			lock.unlock() // leaves the queue
			return nil, err
		}
		// After a late reply, little of the lease may be left. The next request renews it.
		if token != 0 && elapsed(sent) < ttl/3 {
			lock.Token = token
			lock.confirmed.Store(&sent)
			lock.held, lock.end = context.WithCancelCause(context.WithoutCancel(ctx))
			go lock.renew()
			go lock.watchDeadline()
			return lock, nil
		}
	}
}

// Context ends when the lock is released, or with the cause ErrLost when it is lost. Stop the work then.
func (lock *Lock) Context() context.Context {
	return lock.held
}

// Release releases the lock. It returns ErrLost if the lock was lost. If no server answers, the lease ends the lock.
func (lock *Lock) Release() error {
	lock.released.Do(func() {
		if lock.timeLeft() <= 0 {
			lock.end(ErrLost)
		}
		lock.end(nil)
		lock.wasLost = lock.unlock() || context.Cause(lock.held) == ErrLost
	})
	if lock.wasLost {
		return ErrLost
	}
	return nil
}

func (lock *Lock) renew() {
	for sleep(lock.held, max(retry, lock.ttl/3-elapsed(*lock.confirmed.Load()))) {
		sent := time.Now()
		// Most errors are no loss: the lock outlasts a connection, and a leader.
		if token, err := lock.send(lock.held, slices.Concat(lock.request, []any{"XX"})); token == lock.Token {
			lock.confirmed.Store(&sent)
		} else if err == nil || isReplaced(err) {
			lock.end(ErrLost)
		}
	}
}

// The lease began after the request was sent. The last tenth is for stopping the work, and for clock drift.
func (lock *Lock) timeLeft() time.Duration {
	return lock.ttl*9/10 - elapsed(*lock.confirmed.Load())
}

func (lock *Lock) watchDeadline() {
	// In short steps, because a timer does not count a suspension.
	for lock.timeLeft() > 0 {
		if !sleep(lock.held, min(lock.timeLeft(), retry)) {
			return
		}
	}
	lock.end(ErrLost)
}

// unlock returns whether the server says that the owner did not hold the lock.
func (lock *Lock) unlock() bool {
	ctx, cancel := context.WithTimeout(context.Background(), unlockTime)
	defer cancel()
	request := []any{"UNLOCK", lock.Key, lock.Owner}
	released, err := lock.send(ctx, request)
	if err == nil {
		return released == 0
	}
	if isTemporary(err) {
		// The first request may have released the lock, so 0 is no loss now.
		_, err = lock.ask(ctx, request)
	}
	return isReplaced(err)
}

// ask sends a request, again after each temporary error, until ctx ends.
func (lock *Lock) ask(ctx context.Context, request []any) (int64, error) {
	for {
		reply, err := lock.send(ctx, request)
		if err == nil || !isTemporary(err) {
			return reply, err
		}
		if !sleep(ctx, retry) {
			return 0, ctx.Err()
		}
	}
}

// send returns 0 for the reply nil. It returns when ctx ends, which go-redis does not do by default.
func (lock *Lock) send(ctx context.Context, request []any) (int64, error) {
	done := make(chan *redis.Cmd, 1)
	go func() { done <- lock.client.Do(ctx, request...) }()
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case reply := <-done:
		if errors.Is(reply.Err(), redis.Nil) {
			return 0, nil
		}
		return reply.Int64()
	}
}

// isReplaced returns whether the key holds data instead of a lock.
func isReplaced(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), "WRONGTYPE")
}

func isTemporary(err error) bool {
	var reply redis.Error
	if errors.As(err, &reply) {
		code, _, _ := strings.Cut(reply.Error(), " ")
		return code == "READONLY" || code == "CLUSTERDOWN" || code == "LOADING"
	}
	return !errors.Is(err, redis.ErrClosed)
}

// elapsed reads two clocks: the monotonic one stops while the machine is suspended, and the other can step back.
func elapsed(since time.Time) time.Duration {
	return max(time.Since(since), time.Since(since.Round(0)))
}

// sleep returns false as soon as ctx has ended.
func sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(duration):
		return true
	}
}
