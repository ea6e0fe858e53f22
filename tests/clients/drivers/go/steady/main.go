// A steady producer by franz-go with its default settings. See ../../README.md.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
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
	var paused atomic.Bool
	go func() {
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			paused.Store(input.Text() == "pause")
		}
		os.Exit(0)
	}()
	for range time.Tick(interval) {
		if paused.Load() {
			continue
		}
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
