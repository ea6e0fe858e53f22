// A member of a share group by franz-go. See ../../README.md.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var statusNames = map[kgo.AckStatus]string{kgo.AckAccept: "accept", kgo.AckRelease: "release", kgo.AckReject: "reject"}

func decide(record *kgo.Record) kgo.AckStatus {
	switch {
	case record.Offset%100 == 7:
		return kgo.AckReject
	case record.Offset%500 == 13, record.Offset%10 == 3 && record.DeliveryCount() == 1:
		return kgo.AckRelease
	}
	return kgo.AckAccept
}

func report(what string, record *kgo.Record) {
	fmt.Println(what, record.Partition, record.Offset, record.DeliveryCount(), time.Now().UnixMicro())
}

// closing is done once a line comes on stdin. If stdin ends instead, the test is gone and this process exits.
func closing() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		if _, err := bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
			os.Exit(1)
		}
		cancel()
	}()
	return ctx
}

func consume(ctx context.Context, bootstrap, topic, group string) error {
	var lock sync.Mutex
	// The acknowledgements of one poll may take several requests. A partition is confirmed if all of them succeeded.
	confirmed := map[int32]bool{}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.ShareGroup(group),
		kgo.ConsumeTopics(topic),
		kgo.FetchMaxWait(500*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			lock.Lock()
			defer lock.Unlock()
			for _, result := range results {
				soFar, seen := confirmed[result.Partition]
				confirmed[result.Partition] = result.Err == nil && (soFar || !seen)
				if result.Err != nil {
					fmt.Println("error", result.Err)
				}
			}
		}),
	)
	if err != nil {
		return err
	}
	defer client.Close()
	for ctx.Err() == nil {
		fetches := client.PollFetches(ctx)
		if ctx.Err() == nil {
			fetches.EachError(func(_ string, _ int32, err error) { fmt.Println("error", err) })
		}
		records := fetches.Records()
		for _, record := range records {
			report("got", record)
			record.Ack(decide(record))
		}
		if err := client.FlushAcks(context.Background()); err != nil {
			return err
		}
		lock.Lock()
		for _, record := range records {
			if confirmed[record.Partition] {
				report(statusNames[decide(record)], record)
			}
		}
		clear(confirmed)
		lock.Unlock()
	}
	return nil
}

func main() {
	if err := consume(closing(), os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
	fmt.Println("closed")
}
