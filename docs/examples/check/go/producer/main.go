// Writes 30 invoices, each once.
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
