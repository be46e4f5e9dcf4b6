package holdfast

import (
	"runtime"
	"sync"
	"time"
)

// timePerCaller is enough for a goroutine to wake, and to send its next request.
const timePerCaller = 10 * time.Microsecond

// burst counts the callers that have just got their replies. Under load, most send their next request at once. If the
// first of them went ahead, the server would begin a commit for it alone, and the others would wait for two commits.
type burst struct {
	mu      sync.Mutex
	missing int // callers that have sent nothing yet
	ends    time.Time
}

// begin expects so many more requests, for at most half the time that their last replies took.
func (b *burst) begin(callers int, replyTime time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	if now.After(b.ends) {
		b.missing = 0
	}
	b.missing += callers
	b.ends = now.Add(min(time.Duration(b.missing)*timePerCaller, replyTime/2))
}

func (b *burst) countRequest() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.missing = max(b.missing-1, 0)
}

// await runs other goroutines until the expected requests are there. A timer could take a millisecond.
func (b *burst) await() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for ends := b.ends; b.missing > 0 && time.Now().Before(ends); {
		b.mu.Unlock()
		runtime.Gosched()
		b.mu.Lock()
	}
}
