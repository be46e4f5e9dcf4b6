package holdfast

import (
	"testing"
	"time"
)

func TestBurstEndsWithItsLastRequest(t *testing.T) {
	b := burst{missing: 3, ends: time.Now().Add(time.Hour)}
	for range 3 {
		time.AfterFunc(time.Millisecond, b.countRequest)
	}
	if b.await(); b.missing != 0 {
		t.Fatalf("%d requests are missing", b.missing)
	}
}

func TestBurstForgetsCallersThatSendNothing(t *testing.T) {
	var b burst
	b.begin(1_000_000, 2*time.Millisecond)
	if left := time.Until(b.ends); left > time.Millisecond {
		t.Fatalf("it waits for %v", left)
	}
	b.await()
	time.Sleep(time.Millisecond)
	if b.begin(1, time.Second); b.missing != 1 {
		t.Fatalf("it expects %d requests", b.missing)
	}
}
