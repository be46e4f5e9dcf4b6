package holdfast

import (
	"strconv"
	"time"
)

// request is a command that is safe to repeat.
type request struct {
	args     []any
	keys     []string      // it does not overtake an earlier request with one of these
	keyIndex int8          // of the key in args, for a redis.Ring; zero: the first argument
	blocks   time.Duration // how long a healthy server may delay the reply
	expires  time.Time     // when the pipeline stops repeating it; zero: never
	replies  chan reply    // has room for the one reply
	attempts int           // only its sender uses it

	// After a failed connection, it is skipped instead of repeated.
	isOptional bool

	// The mutex of the pipeline guards the rest.
	isInFlight  bool // stays true after the reply
	isWithdrawn bool
}

// insist makes the pipeline repeat r for at most limit, also if no caller waits for the reply.
func (r *request) insist(limit time.Duration) *request {
	r.expires, r.replies = time.Now().Add(limit), make(chan reply, 1)
	return r
}

// await waits for the reply for at most limit.
func (r *request) await(limit time.Duration) (_ reply, ok bool) {
	select {
	case reply := <-r.replies:
		return reply, true
	case <-time.After(limit):
		return reply{}, false
	}
}

// lateMillis is an argument that each attempt computes anew. It is at least one millisecond.
type lateMillis func() time.Duration

func (f lateMillis) String() string                 { return strconv.FormatInt(max(f().Milliseconds(), 1), 10) }
func (f lateMillis) MarshalBinary() ([]byte, error) { return []byte(f.String()), nil }

type reply struct {
	value      any
	err        error
	sent       time.Time // the server ran the request after this time
	isRepeated bool      // the request may have run before
	isSkipped  bool      // an optional request got no reply, but may have run
}

// tokens returns the fencing tokens in a reply to the LOCK or MLOCK of c, or nil unless it has one for each key.
func (r reply) tokens(c *claim) (tokens []int64) {
	values, ok := r.value.([]any)
	if !ok {
		values = []any{r.value}
	}
	for _, value := range values {
		if token, ok := value.(int64); ok {
			tokens = append(tokens, token)
		}
	}
	if len(tokens) != len(values) || len(tokens) != len(c.keys) {
		return nil
	}
	return tokens
}

// fields reads a map of RESP3, or a list of names and values of RESP2.
func fields(value any) map[any]any {
	if result, ok := value.(map[any]any); ok {
		return result
	}
	result := map[any]any{}
	for list, _ := value.([]any); len(list) >= 2; list = list[2:] {
		if name, ok := list[0].(string); ok {
			result[name] = list[1]
		}
	}
	return result
}
