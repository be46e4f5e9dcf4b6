package holdfast

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// After one node has refused the login, the others have this long to accept it.
const refusalPatience = time.Second

// search asks all addresses at once, and finds the best one.
type search struct {
	nodes       *nodes
	from        *visit // nil in the first search
	needsLeader bool

	probes    map[*redis.Options]int // how many have ended
	usable    []answer
	strangers []answer // from other clusters
	refusal   error    // an error that no repetition avoids
	failure   error    // any other
}

// run returns neither an address nor an error if a later search may succeed.
func (s *search) run(ctx context.Context) (*redis.Options, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n, answers := s.nodes, make(chan answer)
	for _, address := range n.addresses {
		go s.keepProbing(ctx, address, answers)
	}
	s.probes = map[*redis.Options]int{}
	limit := time.NewTimer(n.timeout())
	for !s.isDecided() {
		select {
		case a := <-answers:
			s.probes[a.address]++
			if a.err == nil || isFromServer(a.err) {
				n.hasContact.Store(true)
			}
			switch {
			case isTemporary(a.err):
				s.failure = fmt.Errorf("%s: %w", a.address.Addr, a.err)
			case a.err != nil:
				if s.refusal == nil && s.usable == nil {
					limit.Reset(refusalPatience)
				}
				s.refusal = a.err
			case s.from == nil || n.cluster.check(a) == nil:
				if s.usable = append(s.usable, a); len(s.usable) == 1 {
					limit.Reset(n.patience())
				}
			default:
				s.strangers = append(s.strangers, a)
			}
			if s.hasProbedAll(1) {
				s.considerStrangers()
			}
		case <-limit.C:
			s.considerStrangers()
			return s.result()
		case <-ctx.Done():
			return nil, nil
		}
	}
	return s.result()
}

func (s *search) keepProbing(ctx context.Context, address *redis.Options, answers chan<- answer) {
	for ok := true; ok; ok = sleep(ctx, failoverPause) {
		a := s.nodes.cluster.probe(ctx, address, s.nodes.baseTimeout)
		select {
		case answers <- a:
		case <-ctx.Done():
		}
		if !isTemporary(a.err) {
			return
		}
	}
}

// considerStrangers runs once each address has answered, failed or timed out.
func (s *search) considerStrangers() {
	if s.usable == nil {
		s.usable = s.nodes.cluster.adopt(s.strangers, s.nodes.addresses)
	}
}

func (s *search) isDecided() bool {
	switch {
	case s.from != nil && slices.ContainsFunc(s.usable, answer.isLeader):
		return true
	case s.usable != nil || s.refusal != nil:
		return s.hasProbedAll(1)
	}
	return !s.nodes.hasContact.Load() && s.hasProbedAll(2)
}

func (s *search) hasProbedAll(times int) bool {
	return !slices.ContainsFunc(s.nodes.addresses, func(a *redis.Options) bool { return s.probes[a] < times })
}

func (s *search) result() (*redis.Options, error) {
	if s.usable == nil {
		return nil, cmp.Or(s.refusal, s.fail())
	}
	if s.needsLeader && !slices.ContainsFunc(s.usable, answer.isLeader) {
		return nil, nil
	}

	slices.SortFunc(s.usable, func(a, b answer) int { return s.rank(a.address) - s.rank(b.address) })
	if s.from == nil {
		if err := s.nodes.cluster.learn(s.usable); err != nil {
			return nil, err
		}
	}
	return s.usable[max(slices.IndexFunc(s.usable, answer.isLeader), 0)].address, nil
}

// rank is lowest for the address in use.
func (s *search) rank(address *redis.Options) int {
	if s.from != nil && s.from.address == address {
		return -1
	}
	return slices.Index(s.nodes.addresses, address)
}

// fail returns an error if no server has ever replied, although each address was tried twice.
func (s *search) fail() error {
	n, cause := s.nodes, cmp.Or(s.failure, errNoNode)
	hasFailedBefore := n.outage() != nil
	n.recordFailure(s.from, cause)
	if !n.hasContact.Load() && (hasFailedBefore || s.hasProbedAll(2)) {
		return unavailable(cause)
	}
	return nil
}
