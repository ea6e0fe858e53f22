// Writes 30 invoices, and one of them twice if a response is lost.
package main

import (
	"context"
	"fmt"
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
		kgo.DefaultProduceTopic("invoices"),
		// MISTAKE: The broker cannot tell a retry from a new record.
		kgo.DisableIdempotentWrite(),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	for number := 1; number <= 30; number++ {
		id := fmt.Sprintf("o%d", number)
		invoice := kgo.KeyStringRecord(id, fmt.Sprintf(`{"id": %q}`, id))
		if err := client.ProduceSync(context.Background(), invoice).FirstErr(); err != nil {
			log.Fatal(err)
		}
	}
}
