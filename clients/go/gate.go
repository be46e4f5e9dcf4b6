package holdfast

import (
	"context"
	"sync"
)

// gate admits calls until it closes.
type gate struct {
	mu       sync.Mutex // orders the start of a call and close
	calls    sync.WaitGroup
	open     context.Context
	shutDown context.CancelFunc
}

// enter reports whether the call may begin. It must then end with calls.Done.
func (g *gate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open.Err() != nil {
		return false
	}
	g.calls.Add(1)
	return true
}

// close ends the calls, and waits until they have returned.
func (g *gate) close() {
	g.mu.Lock()
	g.shutDown()
	g.mu.Unlock()
	g.calls.Wait()
}
