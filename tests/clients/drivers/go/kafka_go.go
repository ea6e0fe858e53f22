// segmentio/kafka-go. It has neither idempotence nor transactions: it hands out aborted records and markers, too.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

func kafkaGoProduce(ctx context.Context, bootstrap, topic, codec string, records []*kgo.Record) error {
	writer := &kafka.Writer{
		Addr:         kafka.TCP(strings.Split(bootstrap, ",")...),
		Topic:        topic,
		Balancer:     &kafka.Murmur2Balancer{},
		RequiredAcks: kafka.RequireAll,
		BatchTimeout: 20 * time.Millisecond,
		// The default is shared by the whole process, and would not know a new topic for some seconds.
		Transport: &kafka.Transport{},
	}
	defer writer.Close()
	if err := writer.Compression.UnmarshalText([]byte(codec)); err != nil {
		return err
	}
	messages := []kafka.Message{}
	for _, record := range records {
		message := kafka.Message{Key: record.Key, Value: record.Value, Time: record.Timestamp}
		for _, header := range record.Headers {
			message.Headers = append(message.Headers, kafka.Header{Key: header.Key, Value: header.Value})
		}
		messages = append(messages, message)
	}
	return writer.WriteMessages(ctx, messages...)
}

// kafkaGoRead reads one partition with the calls that kafka.Reader makes, because only the connection shows its position.
func kafkaGoRead(ctx context.Context, bootstrap, topic string, partition int32, start string, take func(*kgo.Record) bool) error {
	dialer := *kafka.DefaultDialer
	dialer.TLS, dialer.SASLMechanism = tlsConfig, kafkaGoMechanism()
	conn, err := dialer.DialLeader(ctx, "tcp", strings.Split(bootstrap, ",")[0], topic, int(partition))
	if err != nil {
		return err
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	conn.SetDeadline(deadline)
	position, end, err := conn.ReadOffsets()
	if when, isTime := strings.CutPrefix(start, "@"); isTime && err == nil {
		ms, _ := strconv.ParseInt(when, 10, 64)
		position, err = conn.ReadOffset(time.UnixMilli(ms))
	} else if start != "earliest" && err == nil {
		position, err = strconv.ParseInt(start, 10, 64)
	}
	if err != nil || position < 0 {
		return err
	}
	if _, err := conn.Seek(position, kafka.SeekAbsolute); err != nil {
		return err
	}
	for position < end {
		batch := conn.ReadBatchWith(kafka.ReadBatchConfig{MinBytes: 1, MaxBytes: 1_000_000, MaxWait: time.Second})
		message, err := batch.ReadMessage()
		for ; err == nil; message, err = batch.ReadMessage() {
			record := &kgo.Record{Partition: partition, Offset: message.Offset, Timestamp: message.Time, Key: message.Key, Value: message.Value}
			for _, header := range message.Headers {
				record.Headers = append(record.Headers, kgo.RecordHeader{Key: header.Key, Value: header.Value})
			}
			if !take(record) {
				return batch.Close()
			}
		}
		if batch.Close(); !errors.Is(err, io.EOF) {
			return err
		}
		next, _ := conn.Offset()
		if next <= position {
			return fmt.Errorf("a fetch from offset %d led to offset %d", position, next)
		}
		position = next
	}
	return nil
}
