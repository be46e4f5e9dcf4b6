// A holder of ../../applications.py, with go-redis. The argument is the port.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func run(ctx context.Context, client *redis.Client, step string) (int64, error) {
	switch step {
	case "hold":
		if taken, err := client.SetNX(ctx, "lock", "me", 10*time.Minute).Result(); !taken {
			return 0, err
		}
		return 1, nil
	case "check":
		return client.Exists(ctx, "lock").Result()
	default:
		return client.Del(ctx, "lock").Result()
	}
}

func main() {
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Args[1]})
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		result, err := run(context.Background(), client, input.Text())
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(result)
	}
}
