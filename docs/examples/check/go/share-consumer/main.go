// Takes orders from a share group, and writes an invoice for each, at least once.
package main

import (
	"context"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.AlwaysRetryEOF(),
		kgo.ShareGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.FetchMaxWait(500*time.Millisecond),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	ctx := context.Background()
	for {
		fetches := client.PollRecords(ctx, 10)
		if err := fetches.Err(); err != nil {
			log.Print(err)
		}
		for _, order := range fetches.Records() {
			invoice := &kgo.Record{Topic: "invoices", Key: order.Key, Value: order.Value}
			if err := client.ProduceSync(ctx, invoice).FirstErr(); err != nil {
				log.Print(err)
				order.Ack(kgo.AckRelease)
				continue
			}
			order.Ack(kgo.AckAccept)
		}
		// An order whose acknowledgement fails is delivered again.
		if err := client.FlushAcks(ctx); err != nil {
			log.Fatal(err)
		}
	}
}
