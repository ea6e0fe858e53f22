// Writes an invoice for each order, exactly once.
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
	log.Fatal(bill(context.Background()))
}

func bill(ctx context.Context) error {
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.AlwaysRetryEOF(),
		kgo.TransactionalID("billing"),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(500*time.Millisecond),
	)
	if err != nil {
		return err
	}
	defer session.Close()

	// This aborts what a crashed predecessor left open, which would block the group's offsets until it times out.
	if _, _, err := session.Client().ProducerID(ctx); err != nil {
		return err
	}
	for {
		fetches := session.PollRecords(ctx, 10)
		if err := fetches.Err(); err != nil {
			return err
		}
		if err := session.Begin(); err != nil {
			return err
		}
		var invoices []*kgo.Record
		for _, order := range fetches.Records() {
			invoices = append(invoices, &kgo.Record{Topic: "invoices", Key: order.Key, Value: order.Value})
		}
		written := session.ProduceSync(ctx, invoices...).FirstErr() == nil
		// End commits the offsets with the invoices, or aborts and rewinds the consumer.
		if _, err := session.End(ctx, kgo.TransactionEndTry(written)); err != nil {
			return err
		}
	}
}
