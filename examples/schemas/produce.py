"""Writes an order with Confluent's Avro serializer, which registers the schema first."""

import pathlib
import sys

from confluent_kafka import SerializingProducer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer

brokers, registry = sys.argv[1:]
schema = pathlib.Path(__file__).with_name("order.avsc").read_text(encoding="utf-8")
serializer = AvroSerializer(SchemaRegistryClient({"url": registry}), schema)
producer = SerializingProducer({"bootstrap.servers": brokers, "value.serializer": serializer})
producer.produce("orders", value={"id": 1, "item": "tea"})
producer.flush()
