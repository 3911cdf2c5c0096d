"""Sends ten messages through the proxy at the given address, and prints each one that it has received and acknowledged."""
import sys

from rocketmq import ClientConfiguration, Credentials, FilterExpression, Message, Producer, SimpleConsumer

config = ClientConfiguration(sys.argv[1], Credentials(), request_timeout=60)
producer = Producer(config, ("python",))
producer.startup()
for i in range(10):
    message = Message()
    message.topic, message.tag, message.body = "python", "a", str(i).encode()
    producer.send(message)
consumer = SimpleConsumer(config, "python", {"python": FilterExpression("a")})
consumer.startup()
n = 0
while n < 10:
    for message in consumer.receive(4, 600) or []:
        consumer.ack(message)
        print("received", message.body.decode())
        n += 1
consumer.shutdown()
producer.shutdown()
