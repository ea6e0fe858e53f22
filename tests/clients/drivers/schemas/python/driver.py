"""Writes and reads orders with Confluent's serializers for Python. See ../../../README.md."""

import json
import sys
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory

TIMEOUT_SECONDS = 60

bootstrap, url, topic, schema_type, command, version, *arguments = sys.argv[1:]
registry = SchemaRegistryClient({"url": url})


def order_class() -> Any:
    files = descriptor_pb2.FileDescriptorSet.FromString(Path(f"order{version}.desc").read_bytes())
    return message_factory.GetMessages(files.file)["shop.Order"]


def order_schema(ending: str, reference: str) -> Schema:
    """Registers the customer's schema, and returns the order's with a reference to it."""
    subject = f"customer.{ending}"
    customer = Schema(Path(subject).read_text(), schema_type)
    registry.register_schema(subject, customer)
    references = [SchemaReference(reference, subject, registry.lookup_schema(subject, customer).version)]
    return Schema(Path(f"order{version}.{ending}").read_text(), schema_type, references)


def write(id_place: str, order: str) -> None:
    settings = {"schema.id.serializer": header_schema_id_serializer} if id_place == "header" else {}
    headers: list[Any] = []
    context = SerializationContext(topic, MessageField.VALUE, headers)
    if schema_type == "AVRO":
        schema = order_schema("avsc", "shop.Customer")
        value = AvroSerializer(registry, schema, conf=settings)(json.loads(order), context)
    elif schema_type == "JSON":
        schema = order_schema("json", "customer.json")
        value = JSONSerializer(schema, registry, conf=settings)(json.loads(order), context)
    else:
        message = json_format.Parse(order, order_class()())
        value = ProtobufSerializer(type(message), registry, settings)(message, context)
    producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0})
    errors: list[object] = []
    producer.produce(topic, value, headers=headers, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_SECONDS)
    assert errors == [None], errors


def deserialize(value: bytes | None, context: SerializationContext) -> object:
    if schema_type == "AVRO":
        return AvroDeserializer(registry)(value, context)
    if schema_type == "JSON":
        return JSONDeserializer(None, schema_registry_client=registry)(value, context)
    deserializer = ProtobufDeserializer(order_class(), schema_registry_client=registry)
    return json_format.MessageToDict(deserializer(value, context))


def read(count: int) -> None:
    consumer = Consumer(
        {"bootstrap.servers": bootstrap, "group.id": topic, "enable.auto.commit": False, "log_level": 0}
    )
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    for record in consumer.consume(count, TIMEOUT_SECONDS):
        context = SerializationContext(topic, MessageField.VALUE, record.headers())
        print(json.dumps(deserialize(record.value(), context), default=str))
    consumer.close()


try:
    if command == "write":
        write(arguments[0], arguments[1])
    else:
        read(int(arguments[0]))
except SchemaRegistryError as error:
    print("refused", error.http_status_code, error.error_message)
