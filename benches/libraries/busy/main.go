// Measures one busy key with the Go library, and with LOCK .. BLOCK through go-redis. busy.py gives the orders.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"holdfast"
)

const writers, readers = 20, 50

// A client takes the lock.
type client func(shared bool) (release func())

var ctx = context.Background()

func main() {
	measurements := map[string]func([]client) float64{"hand-overs": handOversPerSecond, "readers": readersWaitMs}
	sides := map[string][]client{}
	for owner := range 1 + readers {
		sides["library"] = append(sides["library"], library(os.Args[1]))
		sides["block"] = append(sides["block"], block(os.Args[1], owner))
	}
	for {
		var measurement, side string
		if _, err := fmt.Scanln(&measurement, &side); err != nil {
			return
		}
		fmt.Println(measurements[measurement](sides[side]))
	}
}

func library(url string) client {
	locks, err := holdfast.Connect(url, nil)
	check(err)
	return func(shared bool) func() {
		var options []holdfast.Option
		if shared {
			options = append(options, holdfast.Shared())
		}
		lock, err := locks.Lock(ctx, "busy", options...)
		check(err)
		return func() { check(lock.Release()) }
	}
}

func block(url string, owner int) client {
	options, err := redis.ParseURL(url)
	check(err)
	plain := redis.NewClient(options)
	return func(shared bool) func() {
		words := []any{"LOCK", "busy", owner, "PX", 30000, "BLOCK", 0}
		if shared {
			words = append(words, "SHARED")
		}
		check(plain.Do(ctx, words...).Err())
		return func() { check(plain.Do(ctx, "UNLOCK", "busy", owner).Err()) }
	}
}

func handOversPerSecond(clients []client) float64 {
	var group sync.WaitGroup
	var count atomic.Int64
	start := time.Now()
	for _, lock := range clients[:writers] {
		group.Go(func() {
			for ; time.Since(start) < time.Second; count.Add(1) {
				lock(false)()
			}
		})
	}
	group.Wait()
	return float64(count.Load()) / time.Since(start).Seconds()
}

func readersWaitMs(clients []client) float64 {
	var group sync.WaitGroup
	releaseWriter, releases := clients[0](false), make([]func(), readers)
	for i, lock := range clients[1:] {
		group.Go(func() { releases[i] = lock(true) })
	}
	time.Sleep(500 * time.Millisecond)
	start := time.Now()
	releaseWriter()
	group.Wait()
	waited := time.Since(start)
	for _, release := range releases {
		release()
	}
	return 1000 * waited.Seconds()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
