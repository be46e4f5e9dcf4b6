package holdfast_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"holdfast"
)

func TestTheLossOfAnOuterLockEndsTheInnerContext(t *testing.T) {
	locks, rdb := connect(t)
	outer, err := locks.Lock(t.Context(), t.Name(), holdfast.TTL(3*time.Second))
	expect(t, err, nil)
	wait, cancel := context.WithCancel(outer.Context())
	inner, err := locks.Lock(wait, t.Name()+"-inner")
	cancel()
	expect(t, err, nil)
	detached, err := locks.Lock(context.WithoutCancel(outer.Context()), t.Name()+"-detached")
	expect(t, err, nil)

	rdb.Del(t.Context(), t.Name())
	<-inner.Context().Done()
	expect(t, inner.Err(), holdfast.ErrLost)
	expect(t, errors.Join(inner.Release(), detached.Err(), detached.Release()), nil)
	if outer.Release() != holdfast.ErrLost || outer.LossReason() != holdfast.LossDeleted {
		t.Errorf("got %v with the reason %q", outer.Release(), outer.LossReason())
	}
}

func TestTheValuesOfAContextAreNeverPrinted(t *testing.T) {
	type dueKey struct{}
	locks, rdb := connect(t)
	outer, err := locks.Lock(t.Context(), t.Name(), holdfast.TTL(3*time.Second))
	expect(t, err, nil)
	ctx, cancel := context.WithTimeout(context.WithValue(outer.Context(), dueKey{}, (*time.Time)(nil)), time.Hour)
	defer cancel()
	expect(t, locks.Do(ctx, t.Name(), nothing), holdfast.ErrDeadlock)
	inner, err := locks.Lock(ctx, t.Name()+"-inner")
	expect(t, err, nil)
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Hour)
	defer cancel()
	detached, err := locks.Lock(cleanup, t.Name()+"-detached")
	expect(t, err, nil)

	rdb.Del(t.Context(), t.Name())
	<-inner.Context().Done()
	expect(t, errors.Join(inner.Release(), detached.Err(), detached.Release()), nil)
	expect(t, outer.Release(), holdfast.ErrLost)
}

func TestAnInnerLockOutlivesTheReleaseOfTheOuterOne(t *testing.T) {
	locks, _ := connect(t)
	outer, err := locks.Lock(t.Context(), t.Name())
	expect(t, err, nil)
	inner, err := locks.Lock(outer.Context(), t.Name()+"-inner")
	expect(t, err, nil)
	expect(t, errors.Join(outer.Release(), inner.Err(), inner.Release()), nil)
}

func TestDetachedWorkWithATimeoutWaitsForTheEnclosingLock(t *testing.T) {
	type foreignContext struct{ context.Context }
	locks, _ := connect(t)
	later := make(chan error)
	expect(t, locks.Do(t.Context(), t.Name(), func(ctx context.Context, _ int64) error {
		expect(t, locks.Do(ctx, t.Name(), nothing), holdfast.ErrDeadlock)
		for _, ctx := range []context.Context{context.WithoutCancel(ctx), foreignContext{context.WithoutCancel(ctx)}} {
			go func() {
				ctx, cancel := context.WithTimeout(ctx, time.Minute)
				defer cancel()
				later <- locks.Do(ctx, t.Name(), nothing)
			}()
		}
		time.Sleep(100 * time.Millisecond)
		return nil
	}), nil)
	expect(t, errors.Join(<-later, <-later), nil)
}

func TestDoReturnsTheErrorOfWorkThatOutlastsTheLimitOfTheWait(t *testing.T) {
	locks, _ := connect(t)
	err := locks.Do(t.Context(), t.Name(), func(ctx context.Context, _ int64) error {
		time.Sleep(50 * time.Millisecond)
		expect(t, ctx.Err(), nil)
		return io.EOF
	}, holdfast.WaitAtMost(time.Nanosecond))
	if err != io.EOF {
		t.Errorf("got %#v", err)
	}
}

func TestAContextEndsACallWhileTheServerHangs(t *testing.T) {
	locks, rdb := connect(t)
	slow := &slowBatch{begun: make(chan struct{}), resume: make(chan struct{})}
	rdb.AddHook(slow)
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-slow.begun; cancel() }()
	expect(t, locks.Do(ctx, t.Name(), nothing), context.Canceled)
	close(slow.resume)
	expect(t, locks.Do(t.Context(), t.Name(), nothing, holdfast.NoWait()), nil)
}

func nothing(context.Context, int64) error { return nil }
