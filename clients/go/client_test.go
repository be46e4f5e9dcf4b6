// What is special to Go. HOLDFAST_URL names a server. redis-tests/libraries has the tests of all languages.
package holdfast_test

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"holdfast"
)

func connect(t *testing.T) (*holdfast.Client, *redis.Client) {
	options, err := redis.ParseURL(os.Getenv("HOLDFAST_URL"))
	if err != nil {
		t.Fatal("HOLDFAST_URL: ", err)
	}
	rdb := redis.NewClient(options)
	locks := holdfast.New(rdb)
	t.Cleanup(func() { expect(t, errors.Join(locks.Close(), rdb.Close()), nil) })
	return locks, rdb
}

func expect(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func TestDoCancelsTheWorkOfALostLock(t *testing.T) {
	locks, rdb := connect(t)
	err := locks.Do(t.Context(), t.Name(), func(ctx context.Context, _ int64) error {
		rdb.Del(ctx, t.Name())
		<-ctx.Done()
		expect(t, context.Cause(ctx), holdfast.ErrLost)
		return nil
	}, holdfast.TTL(3*time.Second))
	expect(t, err, holdfast.ErrLost)
}

func TestDoReleasesAfterAPanic(t *testing.T) {
	locks, rdb := connect(t)
	defer func() {
		if recover() != "work" || rdb.Exists(t.Context(), t.Name()).Val() != 0 {
			t.Error("the panic is missing, or the lock is held")
		}
	}()
	_ = locks.Do(t.Context(), t.Name(), func(context.Context, int64) error { panic("work") })
}

func TestIndependentWorkMayWaitForTheEnclosingLock(t *testing.T) {
	locks, _ := connect(t)
	lock, err := locks.Lock(t.Context(), t.Name())
	expect(t, err, nil)
	ctx, cancel := context.WithTimeout(lock.Context(), 100*time.Millisecond)
	defer cancel()
	_, err = locks.Lock(ctx, t.Name())
	expect(t, err, holdfast.ErrDeadlock)
	_, err = locks.Lock(ctx, t.Name(), holdfast.Independent())
	expect(t, err, context.DeadlineExceeded)
}

func TestCloseEndsWaitsAndReleasesNothing(t *testing.T) {
	locks, rdb := connect(t)
	lock, err := locks.Lock(t.Context(), t.Name())
	expect(t, err, nil)
	time.AfterFunc(100*time.Millisecond, func() { locks.Close() })
	_, err = locks.Lock(t.Context(), t.Name())
	expect(t, err, holdfast.ErrClosed)
	for _, err = range locks.Observe(t.Context(), t.Name()) {
	}
	expect(t, err, holdfast.ErrClosed)
	expect(t, lock.Err(), holdfast.ErrLost)
	if rdb.Exists(t.Context(), t.Name()).Val() != 1 {
		t.Error("the lock is released")
	}
}

func TestManyCallsShareAClient(t *testing.T) {
	locks, _ := connect(t)
	var tasks sync.WaitGroup
	var count atomic.Int64
	for range 200 {
		tasks.Go(func() {
			lock, err := locks.Lock(t.Context(), t.Name())
			if err == nil {
				before := count.Load()
				time.Sleep(time.Millisecond)
				count.Store(before + 1)
				err = lock.Release()
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	if tasks.Wait(); count.Load() != 200 {
		t.Errorf("counted to %d", count.Load())
	}
}

// slowBatch delays the first batch of a client until resume is closed.
type slowBatch struct {
	count         atomic.Int64
	begun, resume chan struct{}
}

func (*slowBatch) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (*slowBatch) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (s *slowBatch) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if s.count.Add(1) == 1 {
			close(s.begun)
			<-s.resume
		}
		return next(ctx, cmds)
	}
}

func TestOnlyRequestsForOtherKeysOvertakeASlowOne(t *testing.T) {
	locks, rdb := connect(t)
	slow := &slowBatch{begun: make(chan struct{}), resume: make(chan struct{})}
	rdb.AddHook(slow)
	first := make(chan error)
	go func() {
		_, err := locks.Lock(t.Context(), t.Name(), holdfast.NoWait())
		first <- err
	}()
	<-slow.begun

	_, err := locks.Lock(t.Context(), t.Name()+"-other", holdfast.NoWait())
	expect(t, err, nil)
	time.AfterFunc(100*time.Millisecond, func() { close(slow.resume) })
	_, err = locks.LockAll(t.Context(), []string{t.Name() + "-free", t.Name()}, holdfast.NoWait())
	expect(t, err, holdfast.ErrBusy)
	expect(t, <-first, nil)
}
