// The driver of clients/go. ../../README.md has its protocol.
package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"holdfast"
)

var (
	locks   *holdfast.Client
	held    sync.Map
	cancels = map[string]context.CancelFunc{}
	kinds   = map[error]string{
		holdfast.ErrBusy: "busy", holdfast.ErrLost: "lost", holdfast.ErrDeadlock: "deadlock",
		holdfast.ErrUnavailable: "unavailable", holdfast.ErrDenied: "denied", holdfast.ErrWrongType: "wrongtype",
		holdfast.ErrNotHoldfast: "notholdfast", context.Canceled: "cancelled",
	}
)

func main() {
	locks = connect(os.Args[1], os.Args[2])
	fmt.Println("- ready")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Split(input.Text(), " ")
		switch id, args := words[1], words[2:]; words[0] {
		case "lock":
			lock(id, strings.Split(args[0], ","), millis(args[1]), millis(args[2]), args[3], args[4])
		case "campaign":
			var ctx context.Context
			ctx, cancels[id] = context.WithCancel(context.Background())
			go hold(id, func() (*holdfast.Lock, error) {
				return locks.Campaign(ctx, args[0], args[2], holdfast.TTL(millis(args[1])))
			})
		case "cancel":
			cancels[id]()
		case "release":
			go func() { report(id, lockOf(id).Release(), "released") }()
		case "observe":
			go func() {
				for leader, err := range locks.Observe(context.Background(), args[0]) {
					report(id, err, fmt.Sprintf("leader %d %s", leader.Token, cmp.Or(leader.Name, "-")))
				}
			}()
		}
	}
}

func connect(how, addresses string) *holdfast.Client {
	switch list := strings.Split(addresses, ","); how {
	case "client":
		return holdfast.New(redis.NewClient(must(redis.ParseURL(addresses))))
	case "sentinel":
		return holdfast.New(redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: list}))
	case "cluster":
		return holdfast.New(redis.NewClusterClient(&redis.ClusterOptions{Addrs: list}))
	}
	var config holdfast.Config
	if file := os.Getenv("DRIVER_CA"); file != "" {
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		config.TLS.RootCAs.AppendCertsFromPEM(must(os.ReadFile(file)))
	}
	return must(holdfast.Connect(addresses, &config))
}

func lock(id string, keys []string, ttl, wait time.Duration, mode, parent string) {
	ctx, options := context.Background(), []holdfast.Option{holdfast.TTL(ttl)}
	if parent != "-" {
		ctx = lockOf(parent).Context()
	}
	if wait > 0 {
		ctx, cancels[id] = context.WithTimeout(ctx, wait)
	} else {
		ctx, cancels[id] = context.WithCancel(ctx)
	}
	if wait == 0 {
		options = append(options, holdfast.NoWait())
	}
	if mode == "shared" {
		options = append(options, holdfast.Shared())
	} else if mode != "exclusive" {
		options = append(options, holdfast.Limit(must(strconv.Atoi(mode))))
	}
	go hold(id, func() (*holdfast.Lock, error) { return locks.LockAll(ctx, keys, options...) })
}

func hold(id string, acquire func() (*holdfast.Lock, error)) {
	lock, err := acquire()
	if err != nil {
		report(id, err, "")
		return
	}
	held.Store(id, lock)
	fmt.Println(id, "held", strings.ReplaceAll(strings.Trim(fmt.Sprint(lock.Tokens()), "[]"), " ", ","), lock.Owner)
	<-lock.Context().Done()
	if errors.Is(lock.Err(), holdfast.ErrLost) {
		fmt.Println(id, "lost")
	}
}

func report(id string, err error, success string) {
	if err == nil {
		fmt.Println(id, success)
		return
	}
	kind := "other"
	for target, name := range kinds {
		if errors.Is(err, target) {
			kind = name
		}
	}
	fmt.Println(id, "error", kind, strconv.Quote(err.Error()))
}

func lockOf(id string) *holdfast.Lock {
	lock, _ := held.Load(id)
	return lock.(*holdfast.Lock)
}

func millis(text string) time.Duration {
	return must(time.ParseDuration(text + "ms"))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
