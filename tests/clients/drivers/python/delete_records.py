"""`delete_records.py BOOTSTRAP TOPIC OFFSET` deletes the records of partition 0 before an offset."""

import sys

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

bootstrap, topic, offset = sys.argv[1:]
admin = AdminClient({"bootstrap.servers": bootstrap})
for future in admin.delete_records([TopicPartition(topic, 0, int(offset))]).values():
    future.result(30)
