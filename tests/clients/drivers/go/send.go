// Producers with their libraries' default settings, for the commands `open` and `send`.
package main

import (
	"context"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A sender sends one record and returns what the client reports. It has no deadline, which would hide the client's own.
type sender func(value []byte) error

var openSender sender

var openers = map[string]func(brokers []string, topic, mode string) (sender, error){
	"franz":    openFranz,
	"sarama":   openSarama,
	"kafka_go": openKafkaGo,
}

// inTransaction wraps each send in a transaction of its own.
func inTransaction(begin func() error, send sender, commit func() error) sender {
	return func(value []byte) error {
		if err := begin(); err != nil {
			return err
		}
		if err := send(value); err != nil {
			return err
		}
		return commit()
	}
}

// Idempotence is franz-go's default.
func openFranz(brokers []string, topic, mode string) (sender, error) {
	options := []kgo.Opt{kgo.SeedBrokers(brokers...), kgo.ClientID(topic)}
	if mode == "transactional" {
		options = append(options, kgo.TransactionalID(topic))
	}
	client, err := newFranzClient(options...)
	if err != nil {
		return nil, err
	}
	send := func(value []byte) error {
		return client.ProduceSync(context.Background(), &kgo.Record{Topic: topic, Value: value}).FirstErr()
	}
	if mode != "transactional" {
		return send, nil
	}
	commit := func() error { return client.EndTransaction(context.Background(), kgo.TryCommit) }
	return inTransaction(client.BeginTransaction, send, commit), nil
}

func openSarama(brokers []string, topic, mode string) (sender, error) {
	config := newSaramaConfig()
	config.ClientID = topic
	config.Producer.Return.Successes = true
	if mode != "default" {
		// sarama refuses idempotence without the other two.
		config.Producer.Idempotent = true
		config.Producer.RequiredAcks = sarama.WaitForAll
		config.Net.MaxOpenRequests = 1
	}
	if mode == "transactional" {
		config.Producer.Transaction.ID = topic
	}
	producer, err := sarama.NewSyncProducer(brokers, config)
	if err != nil {
		return nil, err
	}
	send := func(value []byte) error {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.ByteEncoder(value)})
		return err
	}
	if mode != "transactional" {
		return send, nil
	}
	return inTransaction(producer.BeginTxn, send, producer.CommitTxn), nil
}

func openKafkaGo(brokers []string, topic, mode string) (sender, error) {
	transport := &kafka.Transport{ClientID: topic, TLS: tlsConfig, SASL: kafkaGoMechanism()}
	writer := &kafka.Writer{Addr: kafka.TCP(brokers...), Topic: topic, Transport: transport}
	if mode == "acks-all" {
		writer.RequiredAcks = kafka.RequireAll
	}
	return func(value []byte) error {
		return writer.WriteMessages(context.Background(), kafka.Message{Value: value})
	}, nil
}
