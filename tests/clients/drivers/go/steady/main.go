// A steady producer by franz-go with its default settings. See ../../README.md.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const interval = 50 * time.Millisecond

func main() {
	bootstrap, topic := os.Args[1], os.Args[2]
	partitions, _ := strconv.Atoi(os.Args[3])
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		panic(err)
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	for range time.Tick(interval) {
		for partition := range int32(partitions) {
			sent := time.Now().UnixMicro()
			record := &kgo.Record{Topic: topic, Partition: partition, Value: []byte("steady")}
			client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
				if err != nil {
					fmt.Println("error", err)
				} else {
					fmt.Println(partition, sent, time.Now().UnixMicro())
				}
			})
		}
	}
}
