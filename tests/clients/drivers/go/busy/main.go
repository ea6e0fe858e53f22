// A busy consumer by franz-go, kafka-go or sarama, as in their READMEs. See ../../../README.md.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	ctx      = context.Background()
	brokers  = strings.Split(os.Args[2], ",")
	name     = os.Args[3]
	isManual = os.Args[4] == "manual"
)

func main() {
	go func() {
		io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()

	map[string]func(){"franz": runFranz, "kafka_go": runKafkaGo, "sarama": runSarama}[os.Args[1]]()
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func handle(partition int, offset int64, value []byte) {
	fmt.Println("got", partition, offset)
	workMs, err := strconv.Atoi(string(value))
	check(err)
	time.Sleep(time.Duration(workMs) * time.Millisecond)
}

func runFranz() {
	options := []kgo.Opt{kgo.SeedBrokers(brokers...), kgo.ConsumerGroup(name), kgo.ConsumeTopics(name)}
	if isManual {
		options = append(options, kgo.DisableAutoCommit())
	}
	client, err := kgo.NewClient(options...)
	check(err)
	defer client.Close()

	for {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { handle(int(record.Partition), record.Offset, record.Value) })
		if isManual {
			check(client.CommitUncommittedOffsets(ctx))
		}
	}
}

func runKafkaGo() {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, GroupID: name, Topic: name, MaxBytes: 10e6})
	defer reader.Close()
	next := reader.ReadMessage
	if isManual {
		next = reader.FetchMessage
	}

	for {
		message, err := next(ctx)
		check(err)
		handle(message.Partition, message.Offset, message.Value)
		if isManual {
			check(reader.CommitMessages(ctx, message))
		}
	}
}

func runSarama() {
	config := sarama.NewConfig()
	config.Consumer.Offsets.AutoCommit.Enable = !isManual
	group, err := sarama.NewConsumerGroup(brokers, name, config)
	check(err)

	// Consume returns at each rebalance.
	for {
		check(group.Consume(ctx, []string{name}, claimHandler{}))
	}
}

type claimHandler struct{}

func (claimHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (claimHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (claimHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case message, ok := <-claim.Messages():
			if !ok {
				return nil
			}
			handle(int(message.Partition), message.Offset, message.Value)
			session.MarkMessage(message, "")
			if isManual {
				session.Commit()
			}
		case <-session.Context().Done():
			return nil
		}
	}
}
