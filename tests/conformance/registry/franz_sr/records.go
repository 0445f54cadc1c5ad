package main

import (
	"context"
	"encoding/json"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

type record struct {
	Topic, Order, Item, Reference string
	Type                          sr.SchemaType
	Value                         json.RawMessage
	Data                          []byte
}

var header sr.ConfluentHeader

func write(client *sr.Client, one record) []byte {
	ctx := context.Background()
	item := must(client.CreateSchema(ctx, one.Reference, sr.Schema{Schema: one.Item, Type: one.Type}))
	references := []sr.SchemaReference{{Name: one.Reference, Subject: item.Subject, Version: item.Version}}
	schema := sr.Schema{Schema: one.Order, Type: one.Type, References: references}
	id := must(client.CreateSchema(ctx, one.Topic+"-value", schema)).ID

	payload, index := []byte(one.Value), []int(nil)
	switch one.Type {
	case sr.TypeAvro:
		var value map[string]any
		check(json.Unmarshal(one.Value, &value))
		payload = must(avro.Marshal(parseAvro(client, schema), value))
	case sr.TypeProtobuf:
		message := dynamicpb.NewMessage(parseProtobuf(client, schema).ByName("Order"))
		check(protojson.Unmarshal(one.Value, message))
		payload, index = must(proto.Marshal(message)), []int{message.Descriptor().Index()}
	}
	return append(must(header.AppendEncode(nil, id, index)), payload...)
}

func read(client *sr.Client, data []byte) (value any) {
	id, payload, err := header.DecodeID(data)
	check(err)
	switch schema := must(client.SchemaByID(context.Background(), id)); schema.Type {
	case sr.TypeAvro:
		check(avro.Unmarshal(parseAvro(client, schema), payload, &value))
		return value
	case sr.TypeProtobuf:
		index, rest, err := header.DecodeIndex(payload, 1)
		check(err)
		message := dynamicpb.NewMessage(parseProtobuf(client, schema).Get(index[0]))
		check(proto.Unmarshal(rest, message))
		payload = must(protojson.Marshal(message))
	}
	return json.RawMessage(payload)
}

func referencedTexts(client *sr.Client, schema sr.Schema) map[string]string {
	texts := map[string]string{}
	for _, one := range schema.References {
		texts[one.Name] = must(client.SchemaTextByVersion(context.Background(), one.Subject, one.Version))
	}
	return texts
}

func parseAvro(client *sr.Client, schema sr.Schema) avro.Schema {
	var types avro.SchemaCache
	for _, text := range referencedTexts(client, schema) {
		must(avro.ParseWithCache(text, "", &types))
	}
	return must(avro.ParseWithCache(schema.Schema, "", &types))
}

func parseProtobuf(client *sr.Client, schema sr.Schema) protoreflect.MessageDescriptors {
	texts := referencedTexts(client, schema)
	texts["order.proto"] = schema.Schema
	sources := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(texts)}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(sources)}
	return must(compiler.Compile(context.Background(), "order.proto"))[0].Messages()
}
