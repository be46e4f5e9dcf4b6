package holdfast

import (
	"context"
	"errors"
	"slices"
)

// Do calls work while it holds the lock of key, and releases it also after a panic. The context of work ends with ctx,
// and when the lock is lost. [WaitAtMost] limits only the wait.
//
// Do returns the error of [Client.Lock], or that of work as it is. If the lock was lost, it returns a [*LostError],
// joined with the error of work. A release that reaches no server is only logged, because the work is done.
func (c *Client) Do(
	ctx context.Context, key string, work func(ctx context.Context, token int64) error, options ...Option,
) error {
	lock, err := c.Lock(ctx, key, options...)
	if err != nil {
		return err
	}
	return lock.guard(ctx, work)
}

// TryDo is like [Client.Do] with one attempt, and reports whether it has called work. A busy lock is no error.
func (c *Client) TryDo(
	ctx context.Context, key string, work func(ctx context.Context, token int64) error, options ...Option,
) (bool, error) {
	lock, err := c.Lock(ctx, key, append(slices.Clip(options), NoWait())...)
	if errors.Is(err, ErrBusy) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	return true, lock.guard(ctx, work)
}

type lockKey struct{}

// FromContext returns the lock of the innermost [Client.Do] or [Client.TryDo] in ctx, or nil.
func FromContext(ctx context.Context) *Lock {
	lock, _ := ctx.Value(lockKey{}).(*Lock)
	return lock
}

func (l *Lock) guard(ctx context.Context, work func(context.Context, int64) error) (err error) {
	defer func() { err = l.releaseAfter(err) }()
	ctx, cancel := context.WithCancelCause(&holdContext{context.WithValue(ctx, lockKey{}, l), l.hold})
	defer cancel(nil)
	defer context.AfterFunc(l.Context(), func() { cancel(context.Cause(l.Context())) })()
	return work(ctx, l.Token)
}

func (l *Lock) releaseAfter(workErr error) error {
	switch err := l.Release(); {
	case err == nil:
	case errors.Is(err, ErrLost):
		return errors.Join(workErr, &LostError{Key: l.Key, Reason: l.LossReason()})
	case workErr == nil && !errors.Is(err, ErrUnavailable):
		return err
	default:
		l.hold.client.reporter.warnAbout(l.hold.claim, "the release is not confirmed", "error", err)
	}
	return workErr
}
