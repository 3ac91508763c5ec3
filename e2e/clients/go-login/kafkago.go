package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

func kafkaGo(broker, mechanism, topic string, config *tls.Config) {
	ctx := context.Background()
	var login sasl.Mechanism
	switch mechanism {
	case "PLAIN":
		login = plain.Mechanism{Username: "alice", Password: read("password")}
	case "SCRAM-SHA-256":
		login = must(scram.Mechanism(scram.SHA256, "alice", read("password")))
	case "SCRAM-SHA-512":
		login = must(scram.Mechanism(scram.SHA512, "alice", read("password")))
	}
	// The writer's Transport and the reader's Dialer are separate implementations of SASL.
	writer := kafka.Writer{
		Addr:         kafka.TCP(broker),
		Topic:        topic,
		BatchSize:    1,
		RequiredAcks: kafka.RequireAll,
		Transport:    &kafka.Transport{TLS: config, SASL: login},
	}
	count := sendInput(func(value []byte) error {
		return writer.WriteMessages(ctx, kafka.Message{Value: value})
	})
	check(writer.Close())
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{broker},
		Topic:   topic,
		GroupID: topic,
		MaxWait: time.Second,
		Dialer:  &kafka.Dialer{TLS: config, SASLMechanism: login},
	})
	for range count {
		fmt.Println(string(must(reader.ReadMessage(ctx)).Value))
	}
	check(reader.Close())
}
