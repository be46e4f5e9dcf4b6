// Linearizable checks a history of locks with porcupine: whether there is an order of all requests in which each reply
// is right. Reads one request a line from standard input, as JSON.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const limit = time.Minute

// request takes or releases a lock. Times are in milliseconds.
type request struct {
	Lock, Owner string
	// "take" or "release"
	Action string
	// "done", "refused", or "unknown" if the connection closed before the reply
	Outcome      string
	Call, Return int64
	LeaseMs      int64
	// The fencing token; 0 without one.
	Fence int64
	// LOCK is also refused while a free lock is reserved for the next owner in its queue.
	Queues bool
	Shared bool
	// The number of holds at which a shared request does not fit; 0 without a limit.
	Limit int
}

type hold struct {
	Owner string
	// The lease does not end before.
	Until  int64
	Shared bool
}

// state of one lock. A hold stays after Until, until a reply shows that its lease has ended.
type state struct {
	// In the order of their grants.
	Holds []hold
	Fence int64
}

func (now state) without(index int) state {
	return state{Holds: slices.Delete(slices.Clone(now.Holds), index, index+1), Fence: now.Fence}
}

// grant returns the states after a grant; none if the request cannot fit, even after all leases that may have ended.
func grant(now state, request request) []any {
	if request.Fence != 0 && request.Fence <= now.Fence {
		return nil
	}
	conflict := slices.IndexFunc(now.Holds, func(other hold) bool { return !other.Shared || !request.Shared })
	if conflict < 0 && (request.Limit == 0 || len(now.Holds) < request.Limit) {
		granted := hold{Owner: request.Owner, Until: request.Call + request.LeaseMs, Shared: request.Shared}
		return []any{state{Holds: append(slices.Clone(now.Holds), granted), Fence: max(now.Fence, request.Fence)}}
	}
	// The lease of the hold in conflict must have ended. At the limit, it can be that of any hold.
	var states []any
	for index, other := range now.Holds {
		if (conflict < 0 || index == conflict) && request.Return >= other.Until {
			states = append(states, grant(now.without(index), request)...)
		}
	}
	return states
}

// step returns the states in which the lock can be after a request; none if the reply is wrong.
func step(before, input, _ any) []any {
	now, request := before.(state), input.(request)
	own := slices.IndexFunc(now.Holds, func(other hold) bool { return other.Owner == request.Owner })
	switch request.Action + " " + request.Outcome {
	case "take done":
		return grant(now, request)
	case "take refused":
		if len(now.Holds) > 0 || request.Queues {
			return []any{now}
		}
	case "take unknown":
		return append(grant(now, request), now)
	case "release done":
		if own >= 0 {
			return []any{now.without(own)}
		}
	case "release refused":
		if own < 0 {
			return []any{now}
		}
		if request.Return >= now.Holds[own].Until {
			return []any{now.without(own)}
		}
	case "release unknown":
		if own >= 0 {
			return []any{now, now.without(own)}
		}
		return []any{now}
	default:
		log.Fatalf("invalid request: %+v", request)
	}
	return nil
}

// check returns whether the requests for one lock are linearizable. No owner may send a request after one with an
// unknown outcome, or take a lock that it holds.
func check(requests []request) porcupine.CheckResult {
	var operations []porcupine.Operation
	for _, one := range requests {
		if one.Outcome == "unknown" {
			// Such a hold could only explain a refusal, and a refusal of LOCK needs no explanation.
			if one.Queues {
				continue
			}
			one.Return = math.MaxInt64
		}
		operations = append(operations, porcupine.Operation{Input: one, Call: one.Call, Return: one.Return})
	}
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{state{}} },
		Step: step,
		Equal: func(first, second any) bool {
			one, other := first.(state), second.(state)
			return one.Fence == other.Fence && slices.Equal(one.Holds, other.Holds)
		},
	}
	return porcupine.CheckOperationsTimeout(model.ToModel(), operations, limit)
}

func main() {
	log.SetFlags(0)
	locks := map[string][]request{}
	count := 0
	for decoder := json.NewDecoder(os.Stdin); ; count++ {
		var one request
		if err := decoder.Decode(&one); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			log.Fatal(err)
		}
		locks[one.Lock] = append(locks[one.Lock], one)
	}
	for lock, requests := range locks {
		if result := check(requests); result != porcupine.Ok {
			log.Fatalf("the history of %s is not linearizable: %s", lock, result)
		}
	}
	fmt.Printf("%d requests for %d locks are linearizable\n", count, len(locks))
}
