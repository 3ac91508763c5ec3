package main

import (
	"context"
	"crypto/tls"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func franzGo(broker, mechanism, topic string, config *tls.Config) {
	ctx := context.Background()
	options := []kgo.Opt{kgo.SeedBrokers(broker), kgo.DialTLSConfig(config)}
	user := scram.Auth{User: "alice", Pass: read("password")}
	switch mechanism {
	case "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: user.User, Pass: user.Pass}.AsMechanism()))
	case "SCRAM-SHA-256":
		options = append(options, kgo.SASL(user.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		options = append(options, kgo.SASL(user.AsSha512Mechanism()))
	case "OAUTHBEARER":
		options = append(options, kgo.SASL(oauth.Auth{Token: read("token")}.AsMechanism()))
	}
	producer := must(kgo.NewClient(options...))
	check(producer.Ping(ctx))
	count := sendInput(func(value []byte) error {
		return producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).FirstErr()
	})
	producer.Close()
	consumer := must(kgo.NewClient(append(options, kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))...))
	defer consumer.Close()
	for count > 0 {
		fetches := consumer.PollFetches(ctx)
		check(fetches.Err())
		for _, record := range fetches.Records() {
			fmt.Println(string(record.Value))
			count--
		}
	}
}
