// A busy consumer by franz-go, with the default settings. See ../../../README.md.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	go func() {
		io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()

	brokers, name := strings.Split(os.Args[1], ","), os.Args[2]
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup(name), kgo.ConsumeTopics(name))
	if err != nil {
		log.Fatal(err)
	}

	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { fmt.Println("error", err) })
		fetches.EachRecord(func(record *kgo.Record) {
			fmt.Println("got", record.Partition, record.Offset)
			time.Sleep(5 * time.Millisecond)
		})
	}
}
