// The clientv3 worker of failover_test.py, which describes its arguments and its input.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

func putAndGet(client *clientv3.Client, key string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if _, err := client.Put(ctx, key, "value"); err != nil {
		return err
	}
	_, err := client.Get(ctx, key)
	return err
}

func main() {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: strings.Split(os.Args[1], ","), Username: os.Args[2], Password: os.Args[3], Logger: zap.NewNop()})
	if err != nil {
		log.Fatal(err)
	}
	for keys := bufio.NewScanner(os.Stdin); keys.Scan(); {
		if err := putAndGet(client, keys.Text()); err != nil {
			fmt.Print(err)
		}
		fmt.Println()
	}
}
