// BOOTSTRAP: starts a client for each case of remedies.rs, which writes them into main. An unknown setting does not compile.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

var brokers, ctx = os.Args[1:], context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func franz(topic, group string, given ...kgo.Opt) {
	options := []kgo.Opt{kgo.SeedBrokers(brokers...)}
	if topic != "producer" {
		options = append(options, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic))
	}
	if topic == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	client := must(kgo.NewClient(append(options, given...)...))
	defer client.Close()
	if topic != "producer" {
		must(group, client.PollFetches(ctx).Err())
	} else if client.OptValue(kgo.TransactionalID) == "own" {
		must(group, client.BeginTransaction())
	} else {
		must(group, client.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: []byte("key")}).FirstErr())
	}
	fmt.Println(group)
}

// firstRecord ends a sarama session at its first record.
type firstRecord struct{}

func (firstRecord) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (firstRecord) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (firstRecord) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	session.MarkMessage(<-claim.Messages(), "")
	return nil
}

func startSarama(topic, group string, change func(config *sarama.Config)) {
	config := sarama.NewConfig()
	config.Producer.Return.Successes, config.Consumer.Offsets.Initial = true, sarama.OffsetOldest
	change(config)
	if topic != "producer" {
		consumer := must(sarama.NewConsumerGroup(brokers, group, config))
		defer consumer.Close()
		must(group, consumer.Consume(ctx, []string{topic}, firstRecord{}))
	} else if config.Producer.Transaction.ID != "" {
		config.Producer.Idempotent, config.Producer.RequiredAcks, config.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
		must(sarama.NewSyncProducer(brokers, config)).Close()
	} else {
		producer := must(sarama.NewSyncProducer(brokers, config))
		defer producer.Close()
		must(group, producer.SendMessages([]*sarama.ProducerMessage{{Topic: topic, Key: sarama.StringEncoder("key")}}))
	}
	fmt.Println(group)
}

func kafkaGoWriter(topic, group string, writer *kafka.Writer) {
	writer.Addr, writer.Topic = kafka.TCP(brokers...), topic
	defer writer.Close()
	must(group, writer.WriteMessages(ctx, kafka.Message{Key: []byte("key")}))
	fmt.Println(group)
}

func kafkaGoReader(topic, group string, config kafka.ReaderConfig) {
	config.Brokers, config.Topic, config.MaxWait = brokers, topic, max(config.MaxWait, 100*time.Millisecond)
	if config.GroupID == "" {
		config.GroupID = group
	}
	reader := kafka.NewReader(config)
	defer reader.Close()
	must(reader.FetchMessage(ctx))
	fmt.Println(group)
}

func main() {
	// CASES
}
