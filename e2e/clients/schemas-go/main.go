// Command schemas runs Confluent's Go serializers: URL FORMAT write JSON, URL FORMAT read HEX..., or
// URL FORMAT rewrite with the arguments of [rewrite].
//
// The topic has the name of the format. Protobuf registers its own schemas; the others use the latest version.
package main

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"github.com/jhump/protoreflect/desc/protoparse"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/dynamicpb"
)

type order struct {
	Customer struct {
		Name string `json:"name" avro:"name"`
	} `json:"customer" avro:"customer"`
	Note string `json:"note,omitempty" avro:"note"`
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func newMessage(hasNote bool) *dynamicpb.Message {
	head, fields := `syntax = "proto3"; package shop;`, "Customer customer = 1;"
	if hasNote {
		fields += "string note = 2;"
	}
	parser := protoparse.Parser{Accessor: protoparse.FileContentsFromMap(map[string]string{
		"shop/customer.proto": head + "message Customer { string name = 1; }",
		"order.proto":         head + `import "shop/customer.proto"; message Unused {} message Order {` + fields + "}",
	})}
	return dynamicpb.NewMessage(must(parser.ParseFiles("order.proto"))[0].FindMessage("shop.Order").UnwrapMessage())
}

func write(client schemaregistry.Client, format, text string) ([]byte, error) {
	var value order
	check(json.Unmarshal([]byte(text), &value))
	switch format {
	case "AVRO":
		config := avrov2.NewSerializerConfig()
		config.AutoRegisterSchemas, config.UseLatestVersion = false, true
		return must(avrov2.NewSerializer(client, serde.ValueSerde, config)).Serialize(format, &value)
	case "JSON":
		config := jsonschema.NewSerializerConfig()
		config.AutoRegisterSchemas, config.UseLatestVersion, config.EnableValidation = false, true, true
		return must(jsonschema.NewSerializer(client, serde.ValueSerde, config)).Serialize(format, &value)
	}
	message := newMessage(strings.Contains(text, "note"))
	check(protojson.Unmarshal([]byte(text), message))
	return must(protobuf.NewSerializer(client, serde.ValueSerde, protobuf.NewSerializerConfig())).Serialize(format, message)
}

func read(client schemaregistry.Client, format string, data []byte) ([]byte, error) {
	var value order
	switch format {
	case "AVRO":
		config := avrov2.NewDeserializerConfig()
		check(must(avrov2.NewDeserializer(client, serde.ValueSerde, config)).DeserializeInto(format, data, &value))
	case "JSON":
		config := jsonschema.NewDeserializerConfig()
		config.EnableValidation = true
		check(must(jsonschema.NewDeserializer(client, serde.ValueSerde, config)).DeserializeInto(format, data, &value))
	default:
		message := newMessage(true)
		deserializer := must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
		check(deserializer.ProtoRegistry.RegisterMessage(message.Type()))
		return protojson.Marshal(must(deserializer.Deserialize(format, data)).(*dynamicpb.Message))
	}
	return json.Marshal(value)
}

func main() {
	client, format := must(schemaregistry.NewClient(schemaregistry.NewConfig(os.Args[1]))), os.Args[2]
	if os.Args[3] == "rewrite" {
		rewrite(client, format, os.Args[4:])
		return
	}
	for _, argument := range os.Args[4:] {
		if os.Args[3] == "write" {
			fmt.Printf("%x\n", must(write(client, format, argument)))
		} else {
			fmt.Printf("%s\n", must(read(client, format, must(hex.DecodeString(argument)))))
		}
	}
}
