package holdfast

import (
	"cmp"
	"log/slog"
	"slices"
	"time"
)

// EventKind says what has happened to a request.
type EventKind string

// Each EventGranted is followed by exactly one EventReleased or EventLost.
const (
	EventGranted  EventKind = "granted"
	EventRefused  EventKind = "refused" // the wait has ended without the lock
	EventReleased EventKind = "released"
	EventLost     EventKind = "lost"
)

// Event is the end of a wait or of a hold.
type Event struct {
	Kind EventKind
	// Keys include the prefix of the client.
	Keys  []string
	Owner string
	// Duration is that of the wait for a grant or a refusal, and otherwise that of the hold.
	Duration time.Duration
	// Reason is set for a loss.
	Reason LossReason
	// Err is set for a refusal.
	Err error
}

// A Listener gets the events of a client, for example for metrics.
type Listener interface {
	// OnEvent is called by many goroutines at once. It must return quickly, and must not call the client. A panic is
	// logged.
	OnEvent(Event)
}

// ListenerFunc makes a function a [Listener].
type ListenerFunc func(Event)

// OnEvent calls f.
func (f ListenerFunc) OnEvent(event Event) { f(event) }

// reporter has the log and the listener of a client. Both can be nil.
type reporter struct {
	logger   *slog.Logger
	listener Listener
}

func (r *reporter) warn(message string, attributes ...any) {
	cmp.Or(r.logger, slog.Default()).Warn("holdfast: "+message, attributes...)
}

func (r *reporter) warnAbout(c *claim, message string, attributes ...any) {
	r.warn(message, append([]any{"key", c.name(), "owner", c.owner}, attributes...)...)
}

// tell completes event, and gives it to the listener.
func (r *reporter) tell(event Event, c *claim, began time.Time) {
	if r.listener == nil {
		return
	}
	defer func() {
		if failure := recover(); failure != nil {
			r.warnAbout(c, "the listener has panicked", "panic", failure)
		}
	}()
	event.Keys, event.Owner, event.Duration = slices.Clone(c.keys), c.owner, time.Since(began)
	r.listener.OnEvent(event)
}
