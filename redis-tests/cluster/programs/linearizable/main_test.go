package main

import (
	"testing"

	"github.com/anishathalye/porcupine"
)

const leaseMs = 100

// take is a grant of LOCK. Its token is its time.
func take(at int64, owner string, shared bool, limit int) request {
	return request{Owner: owner, Action: "take", Outcome: "done", Call: at, Return: at + 1, LeaseMs: leaseMs,
		Fence: at, Queues: true, Shared: shared, Limit: limit}
}

func write(at int64, owner string) request  { return take(at, owner, false, 0) }
func read(at int64, owner string) request   { return take(at, owner, true, 0) }
func permit(at int64, owner string) request { return take(at, owner, true, 2) }

func release(at int64, owner, outcome string) request {
	return request{Owner: owner, Action: "release", Outcome: outcome, Call: at, Return: at + 1}
}

func TestRightHistoriesAreAccepted(t *testing.T) {
	expect(t, porcupine.Ok, map[string][]request{
		"readers share":          {read(10, "a"), read(20, "b"), read(30, "c")},
		"writer after a release": {read(10, "a"), release(20, "a", "done"), write(30, "b")},
		"writer after a doubt":   {read(10, "a"), release(20, "a", "unknown"), write(30, "b")},
		"writer after leases":    {read(10, "a"), read(20, "b"), write(130, "c")},
		"permit after any lease": {permit(10, "a"), permit(20, "b"), permit(130, "c"), release(140, "a", "done")},
	})
}

func TestWrongHistoriesAreRefused(t *testing.T) {
	oldToken := read(20, "b")
	oldToken.Fence = 5
	expect(t, porcupine.Illegal, map[string][]request{
		"two writers":            {write(10, "a"), write(20, "b")},
		"reader beside a writer": {write(10, "a"), read(20, "b")},
		"writer beside a reader": {read(10, "a"), read(50, "b"), write(130, "c")},
		"one permit too many":    {permit(10, "a"), permit(20, "b"), permit(30, "c")},
		"lost hold":              {read(10, "a"), read(20, "b"), release(30, "a", "refused")},
		"token that falls":       {read(10, "a"), oldToken},
	})
}

func expect(t *testing.T, expected porcupine.CheckResult, histories map[string][]request) {
	for name, history := range histories {
		if result := check(history); result != expected {
			t.Errorf("%s: %s", name, result)
		}
	}
}
