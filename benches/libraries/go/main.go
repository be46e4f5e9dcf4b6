// Measures the Go library beside etcd's concurrency.Mutex. `run` starts the servers.
//
// Each side has one client, connected to its leader. Each task of etcd has a session of its own, made before the clock
// starts, because tasks that share a session share the lock.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast"
)

const tasks = 50

var (
	holdfastLeader = flag.String("holdfast", "", "the address of the leader")
	etcdNodes      = flag.String("etcd", "", "the addresses of the nodes, separated by commas")
	rounds         = flag.Int("rounds", 5, "measurements of each cell")
	duration       = flag.Duration("time", 2*time.Second, "of one measurement with 50 tasks")
	waiters        = flag.Int("waiters", 10_000, "in the long queue; the short one has a tenth")
)

// A cycle takes a lock and releases it.
type cycle func(task int, key string)

func main() {
	if flag.Parse(); *rounds < 1 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	oneClient, manyClients := holdfastCycle(ctx, 1), holdfastCycle(ctx, tasks)
	mutex, version := etcdCycle(ctx)

	fmt.Printf("| per second, %d tasks | holdfast | etcd %s | ratio |\n|---|---:|---:|---:|\n", tasks, version)
	compare("cycles on distinct keys", rate(oneClient, tasks), rate(mutex, tasks))
	compare("hand-overs on one key", rate(oneClient, 1), rate(mutex, 1))
	compare("the same, with a holdfast client for each task", rate(manyClients, 1), rate(mutex, 1))

	fmt.Printf("\n| | %d waiters | %d waiters | ratio |\n|---|---:|---:|---:|\n", *waiters, *waiters/10)
	compare("microseconds for a grant", grantCost(ctx, oneClient, *waiters), grantCost(ctx, oneClient, *waiters/10))
}

// compare alternates between two measurements, and prints the medians of both and of their ratios.
func compare(title string, first, second func() float64) {
	var firsts, seconds, ratios []float64
	for range *rounds {
		a, b := first(), second()
		firsts, seconds, ratios = append(firsts, a), append(seconds, b), append(ratios, a/b)
	}
	fmt.Printf("| %s | %.0f | %.0f | %.2fx |\n", title, median(firsts), median(seconds), median(ratios))
}

func rate(cycle cycle, keys int) func() float64 {
	return func() float64 {
		var group sync.WaitGroup
		var cycles atomic.Int64
		start := time.Now()
		for task := range tasks {
			group.Go(func() {
				for key := fmt.Sprint("key-", task%keys); time.Since(start) < *duration; cycles.Add(1) {
					cycle(task, key)
				}
			})
		}
		group.Wait()
		return float64(cycles.Load()) / time.Since(start).Seconds()
	}
}

// grantCost fills a queue, and measures the time until it is empty.
func grantCost(ctx context.Context, cycle cycle, waiters int) func() float64 {
	admin := redis.NewClient(&redis.Options{Addr: *holdfastLeader})
	return func() float64 {
		must(admin.Do(ctx, "LOCK", "queue", "first", "EX", 3600).Result())
		var group sync.WaitGroup
		for task := range waiters {
			group.Go(func() { cycle(task, "queue") })
		}
		for must(admin.Do(ctx, "LOCKS", "GET", "queue").Result()).(map[any]any)["waiters"] != int64(waiters) {
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(2 * time.Second) // until the places are in the journal, as those of a long queue always are
		start := time.Now()
		must(admin.Do(ctx, "UNLOCK", "queue", "first").Result())
		group.Wait()
		return float64(time.Since(start).Microseconds()) / float64(waiters)
	}
}

func holdfastCycle(ctx context.Context, clients int) cycle {
	locks := make([]*holdfast.Client, clients)
	for i := range locks {
		locks[i] = must(holdfast.Connect(*holdfastLeader, nil))
	}
	return func(task int, key string) {
		check(must(locks[task%clients].Lock(ctx, key)).Release())
	}
}

func etcdCycle(ctx context.Context) (_ cycle, version string) {
	nodes := strings.Split(*etcdNodes, ",")
	client := must(etcd.New(etcd.Config{Endpoints: nodes}))
	must(client.Get(ctx, "any")) // waits for a leader
	for _, node := range nodes {
		if status := must(client.Status(ctx, node)); status.Leader == status.Header.MemberId {
			client.SetEndpoints(node)
			version = status.Version
		}
	}
	sessions := make([]*concurrency.Session, tasks)
	for i := range sessions {
		sessions[i] = must(concurrency.NewSession(client))
	}
	return func(task int, key string) {
		mutex := concurrency.NewMutex(sessions[task], key)
		check(mutex.Lock(ctx))
		check(mutex.Unlock(ctx))
	}, version
}

func median(values []float64) float64 {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
