// Does with Go's client what dev/microbench/client_bench.cc does with Holdfast's. tools/benchmarks/bench_client.py measures both.
package main

import (
	"context"
	"log"
	"os"
	"strconv"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: clientv3-bench ENDPOINT get|blocking-get|watch COUNT CONCURRENCY")
	}
	client := must(clientv3.New(clientv3.Config{Endpoints: os.Args[1:2]}))
	count, concurrency := must(strconv.Atoi(os.Args[3])), must(strconv.Atoi(os.Args[4]))
	if os.Args[2] == "watch" {
		for i := range count {
			client.Watch(context.Background(), "watched/"+strconv.Itoa(i))
		}
		return
	}
	var readers sync.WaitGroup
	for range concurrency {
		readers.Go(func() {
			for range count / concurrency {
				must(client.Get(context.Background(), "key"))
			}
		})
	}
	readers.Wait()
}
