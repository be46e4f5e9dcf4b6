package holdfast

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

const pingInterval = time.Second

// listen keeps a subscription to the channel of the turns for as long as owners wait.
func (ws *waits) listen() {
	for ws.keepsListening() {
		v := ws.nodes.current.Load()
		err := v.explain(ws.subscribe(v))
		if ws.nodes.isFailure(err) {
			err = ws.nodes.failOver(v, err, 0)
		}
		if err != nil {
			ws.mu.Lock()
			ws.fallbackUntil = time.Now().Add(fallbackTime)
			ws.mu.Unlock()
			ws.repeatAll()
		}
	}
}

func (ws *waits) keepsListening() bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.isListening = len(ws.byOwner) > 0 && !ws.isFallingBack()
	return ws.isListening
}

func (ws *waits) setSubscribed(isSubscribed bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.isSubscribed = isSubscribed
}

func (ws *waits) isEmpty() bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.byOwner) == 0
}

// subscribe passes on the messages of one node. It returns nil after a silence in which no owner waits.
func (ws *waits) subscribe(v *visit) error {
	subscription := v.client.Subscribe(v.ctx)
	defer subscription.Close()
	call := func(send func(context.Context, ...string) error, args ...string) (any, error) {
		timeout := ws.nodes.timeout()
		ctx, cancel := context.WithTimeout(v.ctx, timeout)
		defer cancel()
		defer ws.nodes.watch(v, 0)()
		if err := send(ctx, args...); err != nil {
			return nil, err
		}
		return subscription.ReceiveTimeout(ctx, timeout)
	}
	if _, err := call(subscription.Subscribe, ws.channel); err != nil {
		return err
	}
	ws.repeatAll()
	ws.setSubscribed(true)
	defer ws.setSubscribed(false)

	for {
		event, err := subscription.ReceiveTimeout(v.ctx, pingInterval)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			if ws.isEmpty() {
				return nil
			}
			event, err = call(subscription.Ping)
		}
		// A refused PING is a sign of life, too.
		if err != nil && !isReply(err, "NOPERM") {
			return err
		}
		if message, ok := event.(*redis.Message); ok && message.Payload != "" {
			ws.takeTurn(message.Payload)
		} else if ok {
			ws.repeatAll() // the server has suspended the places
		}
	}
}
