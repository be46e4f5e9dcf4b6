package holdfast_test

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast"
)

type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func connectWithLog(t *testing.T, listener holdfast.ListenerFunc) (*holdfast.Client, logLines) {
	lines, url := make(logLines, 100), os.Getenv("HOLDFAST_URL")
	config := &holdfast.Config{Logger: slog.New(slog.NewTextHandler(lines, nil)), Listener: listener}
	locks, err := holdfast.Connect(url+","+url, config)
	expect(t, err, nil)
	t.Cleanup(func() { expect(t, locks.Close(), nil) })
	return locks, lines
}

func TestAPanicOfTheListenerIsOnlyLogged(t *testing.T) {
	locks, lines := connectWithLog(t, func(holdfast.Event) { panic("no metrics") })
	expect(t, locks.Do(t.Context(), t.Name(), nothing), nil)
	if line := <-lines; !strings.Contains(line, "no metrics") {
		t.Error(line)
	}
}

func TestADroppedLockGetsAWarningAndStaysHeld(t *testing.T) {
	locks, lines := connectWithLog(t, func(holdfast.Event) {})
	_, err := locks.Lock(t.Context(), t.Name(), holdfast.TTL(3*time.Second))
	expect(t, err, nil)
	for len(lines) == 0 || !strings.Contains(<-lines, "dropped without") {
		time.Sleep(100 * time.Millisecond)
		runtime.GC()
	}
	expect(t, locks.Do(t.Context(), t.Name(), nothing, holdfast.NoWait()), holdfast.ErrBusy)
}

func TestCancelledWaitsOfSeveralClientsLeaveNoLockAndNoOpenEvent(t *testing.T) {
	var open, inside atomic.Int64
	changes := map[holdfast.EventKind]int64{holdfast.EventGranted: 1, holdfast.EventReleased: -1}
	work := func(context.Context, int64) error {
		if inside.Add(1) > 1 {
			t.Error("two holders")
		}
		time.Sleep(time.Millisecond)
		inside.Add(-1)
		return nil
	}
	var tasks sync.WaitGroup
	for range 20 {
		locks, _ := connectWithLog(t, func(event holdfast.Event) { open.Add(changes[event.Kind]) })
		for range 3 {
			tasks.Go(func() {
				for range 10 {
					ctx, cancel := context.WithCancel(t.Context())
					time.AfterFunc(rand.N(100*time.Millisecond), cancel)
					if err := locks.Do(ctx, t.Name(), work, holdfast.TTL(time.Hour)); err != nil && ctx.Err() == nil {
						t.Error(err)
					}
				}
			})
		}
	}
	if tasks.Wait(); open.Load() != 0 {
		t.Errorf("%d grants without a release", open.Load())
	}
	locks, _ := connect(t)
	expect(t, locks.Do(t.Context(), t.Name(), nothing, holdfast.WaitAtMost(time.Minute)), nil)
}
