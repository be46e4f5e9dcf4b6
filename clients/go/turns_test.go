package holdfast

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func oneSecond() time.Duration { return time.Second }

func TestRenewalsGetTheNextTurnButNotEveryTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ts turns
		var order []string
		ts.setShortage(time.Hour)
		ts.begin(false, oneSecond)
		for _, name := range []string{"release", "lock", "renewal", "renewal"} {
			go func() {
				ts.begin(name == "renewal", oneSecond)
				order = append(order, name)
				ts.end(name == "renewal")
			}()
			synctest.Wait()
		}

		ts.end(false)
		synctest.Wait()
		if !slices.Equal(order, []string{"renewal", "release", "renewal", "lock"}) {
			t.Error(order)
		}
	})
}

func TestBatchesWaitOnlyDuringAShortageAndUntilTheirTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ts turns
		expectWait := func(want time.Duration) {
			t.Helper()
			began := time.Now()
			ts.begin(true, oneSecond)
			if got := time.Since(began); got != want {
				t.Errorf("waited for %v, want %v", got, want)
			}
		}

		expectWait(0)
		expectWait(0)
		ts.setShortage(time.Minute)
		expectWait(time.Second)
		time.Sleep(time.Minute)
		expectWait(0)
	})
}
