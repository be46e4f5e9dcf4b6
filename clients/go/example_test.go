package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"holdfast"
)

func mustConnect() *holdfast.Client {
	locks, err := holdfast.Connect(os.Getenv("HOLDFAST_URL"), nil)
	if err != nil {
		log.Fatal(err)
	}
	return locks
}

func Example() {
	locks, err := holdfast.Connect(os.Getenv("HOLDFAST_URL"), nil) // such as redis://:password@a,b,c
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close()

	err = locks.Do(context.Background(), "orders:42", func(ctx context.Context, token int64) error {
		fmt.Println("working") // send token with each write, and stop when ctx ends
		return ctx.Err()
	}, holdfast.WaitAtMost(5*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	// Output: working
}

func ExampleClient_Lock() {
	ctx, locks := context.Background(), mustConnect()
	defer locks.Close()

	lock, err := locks.Lock(ctx, "orders:43", holdfast.TTL(time.Minute))
	if err != nil {
		log.Fatal(err)
	}
	_, err = locks.Lock(ctx, "orders:43", holdfast.NoWait())
	fmt.Println(errors.Is(err, holdfast.ErrBusy), lock.Release())
	// Output: true <nil>
}

// A scheduled job runs once, although each machine starts it.
func ExampleClient_TryDo() {
	ctx, locks := context.Background(), mustConnect()
	defer locks.Close()
	sendReport := func(context.Context, int64) error { return nil }

	for range 2 {
		ran, err := locks.TryDo(ctx, "jobs:report", sendReport,
			holdfast.HoldAtLeast(time.Minute), holdfast.HoldAtMost(10*time.Minute))
		fmt.Println(ran, err)
	}
	// Output:
	// true <nil>
	// false <nil>
}

// After SIGTERM, running work keeps its lock until it ends.
func ExampleClient_Drain() {
	locks := mustConnect()
	var workers sync.WaitGroup
	defer workers.Wait()
	startWorkers := func() {
		workers.Go(func() {
			fmt.Println("the export returns", locks.Do(context.Background(), "exports", exportDuringSIGTERM))
		})
	}

	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	startWorkers()
	<-stopping.Done()

	limit, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := locks.Drain(limit); err != nil {
		log.Print("some locks stay until their leases end: ", err)
	}
	// Output: the export returns <nil>
}

func exportDuringSIGTERM(ctx context.Context, _ int64) error {
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		return err
	}
	err = self.Signal(syscall.SIGTERM)
	time.Sleep(100 * time.Millisecond)
	return errors.Join(err, ctx.Err())
}

func ExampleClient_Campaign() {
	ctx, locks := context.Background(), mustConnect()
	defer locks.Close()

	lock, err := locks.Campaign(ctx, "scheduler", "worker-1")
	if err != nil {
		log.Fatal(err)
	}
	defer lock.Release()
	for leader, err := range locks.Observe(ctx, "scheduler") {
		fmt.Println(leader.Name, err)
		break
	}
	// Output: worker-1 <nil>
}

func ExampleListenerFunc() {
	locks, err := holdfast.Connect(os.Getenv("HOLDFAST_URL"), &holdfast.Config{
		KeyPrefix: "shop:",
		Listener:  holdfast.ListenerFunc(func(event holdfast.Event) { fmt.Println(event.Kind, event.Keys) }),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close()

	fmt.Println(locks.Do(context.Background(), "cart", func(context.Context, int64) error { return nil }))
	// Output:
	// granted [shop:cart]
	// released [shop:cart]
	// <nil>
}
