// sarama as a consumer without a group.
package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

// saramaRead reads one partition. sarama does not show its position: if the log does not end in a record, take must end it.
func saramaRead(ctx context.Context, bootstrap, topic string, partition int32, start string, take func(*kgo.Record) bool) error {
	config := newSaramaConfig()
	config.Version = sarama.V2_8_0_0
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.MaxWaitTime = 50 * time.Millisecond
	config.Consumer.Return.Errors = true
	client, err := sarama.NewClient(strings.Split(bootstrap, ","), config)
	if err != nil {
		return err
	}
	defer client.Close()
	end, err := client.GetOffset(topic, partition, sarama.OffsetNewest)
	if err != nil {
		return err
	}
	from, err := strconv.ParseInt(start, 10, 64)
	if start == "earliest" {
		from, err = client.GetOffset(topic, partition, sarama.OffsetOldest)
	}
	if err != nil || from >= end {
		return err
	}
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return err
	}
	reading, err := consumer.ConsumePartition(topic, partition, from)
	if err != nil {
		return err
	}
	defer reading.Close()
	for {
		select {
		case message := <-reading.Messages():
			record := &kgo.Record{Partition: partition, Offset: message.Offset, Timestamp: message.Timestamp, Key: message.Key, Value: message.Value}
			for _, header := range message.Headers {
				record.Headers = append(record.Headers, kgo.RecordHeader{Key: string(header.Key), Value: header.Value})
			}
			if !take(record) || message.Offset+1 >= end {
				return nil
			}
		case err := <-reading.Errors():
			return err
		case <-ctx.Done():
			return fmt.Errorf("still waiting for offset %d", end-1)
		}
	}
}
