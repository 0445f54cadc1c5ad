"""Writes values to partition 0 of a topic, and prints the offsets and values of all its records.

write_and_list.py SETTINGS_AS_JSON TOPIC [VALUE ...]
"""

import json
import sys

from confluent_kafka import Consumer, Producer, TopicPartition

settings, topic, values = json.loads(sys.argv[1]), sys.argv[2], sys.argv[3:]
producer = Producer(settings | {"enable.idempotence": True})
for value in values:
    producer.produce(topic, value, partition=0)
assert producer.flush(300) == 0

consumer = Consumer(settings | {"group.id": "list", "enable.partition.eof": True})
consumer.assign([TopicPartition(topic, 0, 0)])
records = []
while message := consumer.poll(120):
    if message.error():
        break
    records.append([message.offset(), (message.value() or b"").decode()])
print(json.dumps(records))
