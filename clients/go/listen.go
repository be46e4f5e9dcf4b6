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
		visit := ws.nodes.current()
		if err := ws.subscribe(visit); isTemporary(err) {
			ws.nodes.failed(visit, err)
			time.Sleep(failoverPause)
		} else if err != nil {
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
func (ws *waits) subscribe(v visit) error {
	ctx, cancel := context.WithTimeout(context.Background(), v.timeout)
	defer cancel()
	subscription := v.client.Subscribe(ctx)
	defer subscription.Close()
	if err := subscription.Subscribe(ctx, ws.channel); err != nil {
		return err
	}
	if _, err := subscription.ReceiveTimeout(ctx, v.timeout); err != nil {
		return err
	}
	ws.repeatAll()
	ws.setSubscribed(true)
	defer ws.setSubscribed(false)

	for ctx := context.Background(); ; {
		event, err := subscription.ReceiveTimeout(ctx, pingInterval)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			if ws.isEmpty() {
				return nil
			}
			if err = subscription.Ping(ctx); err == nil {
				event, err = subscription.ReceiveTimeout(ctx, v.timeout)
			}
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
