"""Confluent's Python serializers. The testkit's registry_clients.py describes the requests."""

import base64
import json
import sys
import traceback
from typing import Any

from confluent_kafka import schema_registry
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory

Request = dict[str, Any]


def order_class(request: Request) -> Any:
    files = descriptor_pb2.FileDescriptorSet.FromString(base64.b64decode(request["descriptors"]))
    return message_factory.GetMessages(files.file)["shop.Order"]


def write(client: Any, request: Request, context: SerializationContext, settings: Request) -> bytes:
    kind, name = request["type"], request["reference"]
    if kind == "PROTOBUF":
        message = json_format.ParseDict(request["value"], order_class(request)())
        return ProtobufSerializer(type(message), client, settings)(message, context)
    item = Schema(request["item"], kind)
    client.register_schema(name, item)
    reference = SchemaReference(name, name, client.lookup_schema(name, item).version)
    order = Schema(request["order"], kind, [reference])
    if kind == "AVRO":
        return AvroSerializer(client, order, conf=settings)(request["value"], context)
    return JSONSerializer(order, client, conf=settings)(request["value"], context)


def read(client: Any, request: Request, context: SerializationContext, data: bytes) -> object:
    if request["type"] == "PROTOBUF":
        message = ProtobufDeserializer(order_class(request), {}, client)(data, context)
        return json_format.MessageToDict(message)
    if request["type"] == "AVRO":
        return AvroDeserializer(client)(data, context)
    return JSONDeserializer(None, schema_registry_client=client)(data, context)


def handle(request: Request) -> object:
    settings = {"url": ",".join(request["urls"]), "retries.wait.ms": 10, "timeout": 60}
    context = SerializationContext(request["topic"], MessageField.VALUE, {})
    with SchemaRegistryClient(settings) as client:
        if request["command"] == "write":
            return base64.b64encode(write(client, request, context, {})).decode()
        if request["command"] == "read":
            return read(client, request, context, base64.b64decode(request["data"]))
        in_header = {"schema.id.serializer": schema_registry.header_schema_id_serializer}
        data = write(client, request, context, in_header)
    with SchemaRegistryClient(settings) as client:
        return read(client, request, context, data)


for line in sys.stdin:
    try:
        reply = {"result": handle(json.loads(line))}
    except Exception:  # noqa: BLE001
        reply = {"error": traceback.format_exc()}
    print(json.dumps(reply), flush=True)
