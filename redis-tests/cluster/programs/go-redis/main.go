// Takes locks with the cluster client of go-redis. See cluster_mode.py.
package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	options := &redis.ClusterOptions{}
	for _, port := range os.Args[2:] {
		options.Addrs = append(options.Addrs, "127.0.0.1:"+port)
	}
	if os.Getenv("DEFAULT_SETTINGS") == "" {
		options.ClusterStateReloadInterval = time.Second
	}
	client := redis.NewClusterClient(options)
	for key := os.Args[1]; ; time.Sleep(50 * time.Millisecond) {
		taken, err := client.SetNX(context.Background(), key, "token", 10*time.Minute).Result()
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
		} else if taken {
			fmt.Println(time.Now().UnixMilli())
		}
		key = fmt.Sprint(rand.Uint64())
	}
}
