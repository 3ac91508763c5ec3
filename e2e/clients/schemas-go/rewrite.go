package main

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// rewrite deserializes records and serializes them again: TOPIC MODE DESCRIPTORS MESSAGE HEX...
//
// The mode is register, lookup or latest, and applies to Protobuf. The other serializers derive their schema from a Go
// type, so they use the latest version.
func rewrite(client schemaregistry.Client, format string, arguments []string) {
	var (
		serializer   serde.Serializer
		deserializer serde.Deserializer
		newValue     func() any
	)
	switch format {
	case "AVRO":
		config := avrov2.NewSerializerConfig()
		config.AutoRegisterSchemas, config.UseLatestVersion = false, true
		serializer = must(avrov2.NewSerializer(client, serde.ValueSerde, config))
		deserializer = must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
		newValue = func() any { return &map[string]any{} }
	case "JSON":
		config := jsonschema.NewSerializerConfig()
		config.AutoRegisterSchemas, config.UseLatestVersion = false, true
		serializer = must(jsonschema.NewSerializer(client, serde.ValueSerde, config))
		deserializer = must(jsonschema.NewDeserializer(client, serde.ValueSerde, jsonschema.NewDeserializerConfig()))
		newValue = func() any { return &map[string]json.RawMessage{} }
	default:
		config := protobuf.NewSerializerConfig()
		config.AutoRegisterSchemas, config.UseLatestVersion = arguments[1] == "register", arguments[1] == "latest"
		serializer = must(protobuf.NewSerializer(client, serde.ValueSerde, config))
		deserializer = must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
		var set descriptorpb.FileDescriptorSet
		check(proto.Unmarshal(must(os.ReadFile(arguments[2])), &set))
		found := must(must(protodesc.NewFiles(&set)).FindDescriptorByName(protoreflect.FullName(arguments[3])))
		newValue = func() any { return dynamicpb.NewMessage(found.(protoreflect.MessageDescriptor)) }
	}
	for _, record := range arguments[4:] {
		value := newValue()
		check(deserializer.DeserializeInto(arguments[0], must(hex.DecodeString(record)), value))
		fmt.Printf("%x\n", must(serializer.Serialize(arguments[0], value)))
	}
}
