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
	held    sync.Map // of holder, by id
	cancels = map[string]context.CancelFunc{}
	kinds   = map[error]string{
		holdfast.ErrBusy: "busy", holdfast.ErrLost: "lost", holdfast.ErrDeadlock: "deadlock",
		holdfast.ErrUnavailable: "unavailable", holdfast.ErrDenied: "denied", holdfast.ErrWrongType: "wrongtype",
		holdfast.ErrNotHoldfast: "notholdfast", context.Canceled: "cancelled",
	}
)

// holder is a task that has its lock.
type holder struct {
	ctx context.Context
	end func(workErr error)
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("- log ")
	log.SetOutput(os.Stdout) // also that of slog
	locks = must(connect(os.Args[1], os.Args[2]))
	fmt.Println("- ready")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Split(input.Text(), " ")
		if words[0] == "connect" {
			report(words[1], reconnect(strings.Join(words[2:], " ")), "connected")
		} else {
			begin(locks, words[0], words[1], words[2:])
		}
	}
}

func begin(locks *holdfast.Client, command, id string, args []string) {
	ctx := context.Background()
	switch command {
	case "lock":
		if args[4] != "-" {
			ctx = holderOf(args[4]).ctx
		}
		ctx, cancels[id] = context.WithCancel(ctx)
		options := options(args[1], args[2], args[3], args[5:]...)
		go hold(id, func() (*holdfast.Lock, error) { return locks.LockAll(ctx, strings.Split(args[0], ","), options...) })
	case "guessed":
		ctx, cancels[id] = context.WithCancel(context.WithoutCancel(holderOf(args[3]).ctx))
		options := options(args[1], args[2], "exclusive")
		go hold(id, func() (*holdfast.Lock, error) { return locks.Lock(ctx, args[0], options...) })
	case "scoped":
		ctx, cancels[id] = context.WithCancel(ctx)
		go scoped(ctx, locks, id, args[0], args[2] == "skip", options(args[1], args[2], "exclusive", args[3:]...))
	case "campaign":
		ctx, cancels[id] = context.WithCancel(ctx)
		go hold(id, func() (*holdfast.Lock, error) {
			return locks.Campaign(ctx, args[0], args[2], holdfast.TTL(millis(args[1])))
		})
	case "cancel":
		cancels[id]()
	case "release":
		go holderOf(id).end(nil)
	case "fail":
		go holderOf(id).end(errors.New("the work has failed"))
	case "observe":
		go func() {
			for leader, err := range locks.Observe(ctx, args[0]) {
				report(id, err, fmt.Sprintf("leader %d %s", leader.Token, cmp.Or(leader.Name, "-")))
			}
		}()
	case "holders":
		holders, err := locks.Holders(ctx, args[0])
		text := "holders"
		for _, h := range holders {
			text += fmt.Sprintf(" %s,%d,%d,%d", h.Owner, h.Token, h.Held.Milliseconds(), h.Left.Milliseconds())
		}
		report(id, err, text)
	case "drain":
		ctx, cancels[id] = context.WithTimeout(ctx, millis(args[0]))
		go func() { fmt.Println(id, "drained", locks.Drain(ctx) == nil) }()
	case "close":
		report(id, locks.Close(), "closed")
	}
}

func connect(how, addresses string) (*holdfast.Client, error) {
	config := &holdfast.Config{KeyPrefix: os.Getenv("DRIVER_PREFIX"), Password: os.Getenv("DRIVER_PASSWORD")}
	if os.Getenv("DRIVER_EVENTS") != "" {
		config.Listener = holdfast.ListenerFunc(func(e holdfast.Event) {
			fmt.Println("- event", e.Kind, strings.Join(e.Keys, ","), e.Duration.Milliseconds(), cmp.Or(e.Reason, "-"))
		})
	}
	switch list := strings.Split(addresses, ","); how {
	case "client":
		return holdfast.NewWithConfig(redis.NewClient(must(redis.ParseURL(addresses))), config)
	case "sentinel":
		options := &redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: list}
		return holdfast.NewWithConfig(redis.NewFailoverClient(options), config)
	case "cluster":
		return holdfast.NewWithConfig(redis.NewClusterClient(&redis.ClusterOptions{Addrs: list}), config)
	}
	if file := os.Getenv("DRIVER_CA"); file != "" {
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		config.TLS.RootCAs.AppendCertsFromPEM(must(os.ReadFile(file)))
	}
	return holdfast.Connect(addresses, config)
}

func reconnect(urls string) error {
	next, err := connect("urls", urls)
	if err == nil {
		err, locks = locks.Close(), next
	}
	return err
}

func options(ttl, wait, mode string, holds ...string) []holdfast.Option {
	options := []holdfast.Option{holdfast.TTL(millis(ttl))}
	if wait != "-1" && wait != "skip" {
		options = append(options, holdfast.WaitAtMost(millis(wait)))
	}
	if mode == "shared" {
		options = append(options, holdfast.Shared())
	} else if mode != "exclusive" {
		options = append(options, holdfast.Limit(must(strconv.Atoi(mode))))
	}
	for _, word := range holds {
		switch option, value, _ := strings.Cut(word, "="); option {
		case "most":
			options = append(options, holdfast.HoldAtMost(millis(value)))
		case "least":
			options = append(options, holdfast.HoldAtLeast(millis(value)))
		case "name":
			options = append(options, holdfast.Name(value))
		}
	}
	return options
}

func hold(id string, acquire func() (*holdfast.Lock, error)) {
	lock, err := acquire()
	if err != nil {
		report(id, err, "")
		return
	}
	announce(id, lock, holder{lock.Context(), func(error) {
		err := lock.Release()
		if errors.Is(err, holdfast.ErrLost) {
			err = &holdfast.LostError{Key: lock.Key, Reason: lock.LossReason()}
		}
		report(id, err, "released")
	}})
}

func scoped(ctx context.Context, locks *holdfast.Client, id, key string, skips bool, options []holdfast.Option) {
	work := func(ctx context.Context, _ int64) error {
		result := make(chan error)
		announce(id, holdfast.FromContext(ctx), holder{ctx, func(err error) { result <- err }})
		return <-result
	}
	if !skips {
		report(id, locks.Do(ctx, key, work, options...), "released")
	} else if ran, err := locks.TryDo(ctx, key, work, options...); ran {
		report(id, err, "released")
	} else {
		report(id, err, "skipped")
	}
}

func announce(id string, lock *holdfast.Lock, h holder) {
	held.Store(id, h)
	fmt.Println(id, "held", strings.ReplaceAll(strings.Trim(fmt.Sprint(lock.Tokens()), "[]"), " ", ","), lock.Owner)
	context.AfterFunc(h.ctx, func() {
		if errors.Is(context.Cause(h.ctx), holdfast.ErrLost) {
			fmt.Println(id, "lost", lock.LossReason())
		}
	})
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
	if lost, ok := errors.AsType[*holdfast.LostError](err); ok {
		kind += " " + string(lost.Reason)
	}
	fmt.Println(id, "error", kind, strconv.Quote(err.Error()))
}

func holderOf(id string) holder {
	h, _ := held.Load(id)
	return h.(holder)
}

func millis(text string) time.Duration {
	return must(time.ParseDuration(text + "ms"))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
