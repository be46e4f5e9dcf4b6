// Command cycles takes locks with holdfast's library or redsync, as ../../tables/lock_libraries.py describes.
//
//	cycles holdfast|usual
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
	"holdfast"
)

// A cycle takes the lock of key, calls work, and releases the lock.
type cycle func(key string, work func()) error

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func withHoldfast(url string) cycle {
	locks, err := holdfast.Connect(url, nil)
	check(err)
	return func(key string, work func()) error {
		return locks.Do(context.Background(), key, func(context.Context, int64) error {
			work()
			return nil
		}, holdfast.WaitAtMost(time.Minute))
	}
}

func withRedsync(url string) cycle {
	options, err := redis.ParseURL(url)
	check(err)
	locks := redsync.New(goredis.NewPool(redis.NewClient(options)))
	return func(key string, work func()) error {
		// By default, it gives up after about five seconds.
		lock := locks.NewMutex(key, redsync.WithExpiry(30*time.Second), redsync.WithTries(400))
		if err := lock.Lock(); err != nil {
			return err
		}
		work()
		_, err := lock.Unlock()
		return err
	}
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func repeat(cycle cycle, key string, workTime time.Duration, end time.Time) (times []time.Duration) {
	work := func() { time.Sleep(workTime) }
	for began := time.Now(); ; {
		check(cycle(key, work))
		now := time.Now()
		times = append(times, now.Sub(began))
		if !now.Before(end) {
			return times
		}
		began = now
	}
}

func runRound(cycle cycle, length time.Duration, callers, keys int, workTime, gap time.Duration) string {
	cpuBefore, end := cpuTime(), time.Now().Add(length)
	times := make([][]time.Duration, callers)
	var group sync.WaitGroup
	for caller := range callers {
		group.Go(func() {
			time.Sleep(time.Duration(caller) * gap)
			times[caller] = repeat(cycle, fmt.Sprint("lock:", caller%keys), workTime, end)
		})
	}
	group.Wait()

	var answer strings.Builder
	fmt.Fprint(&answer, (cpuTime() - cpuBefore).Microseconds())
	for _, took := range slices.Concat(times...) {
		fmt.Fprint(&answer, " ", took.Microseconds())
	}
	return answer.String()
}

func main() {
	connect := map[string]func(string) cycle{"holdfast": withHoldfast, "usual": withRedsync}[os.Args[1]]
	clients := map[string]cycle{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var url string
		var roundMs, workMs, gapMs time.Duration
		var callers, keys int
		_, err := fmt.Sscan(lines.Text(), &url, &roundMs, &callers, &keys, &workMs, &gapMs)
		check(err)
		if clients[url] == nil {
			clients[url] = connect(url)
		}
		const ms = time.Millisecond
		fmt.Println(runRound(clients[url], roundMs*ms, callers, keys, workMs*ms, gapMs*ms))
	}
}
