// Uses amqplib with its default options. Arguments: the URLs of the producer's and the consumer's node.
import assert from 'node:assert/strict';
import {Buffer} from 'node:buffer';
import {EventEmitter, on, once} from 'node:events';
import {argv} from 'node:process';

import {connect} from 'amqplib';

/**
 * Starts a consumer, and returns a function that waits for its next delivery.
 * @param {import('amqplib').Channel} channel
 * @param {string} queue
 * @param {import('amqplib').Options.Consume} [options]
 * @returns {Promise<() => Promise<import('amqplib').ConsumeMessage>>}
 */
async function consume(channel, queue, options) {
	const emitter = new EventEmitter();
	const deliveries = on(emitter, 'delivery');
	await channel.consume(queue, (message) => emitter.emit('delivery', message), options);
	return async () => (await deliveries.next()).value?.[0];
}

const connections = [await connect(argv[2]), await connect(argv[3])];
const producer = await connections[0].createConfirmChannel();
const consumer = await connections[1].createChannel();
await consumer.assertExchange('amqplib.events', 'topic');
const {queue} = await consumer.assertQueue('amqplib.orders');
await consumer.bindQueue(queue, 'amqplib.events', 'order.#');
const next = await consume(consumer, queue);

// A burst is confirmed, and arrives in order without a prefetch limit.
const burst = 1500;
const headers = {ratio: 1.5, tags: ['a', 1, null], nested: {raw: Buffer.from([0, 255])}};
for (let n = 0; n < burst; n++) {
	producer.publish('amqplib.events', 'order.paid.eu', Buffer.from(`${n}`), {headers});
}
await producer.waitForConfirms();
for (let n = 0; n < burst; n++) {
	const message = await next();
	assert.equal(message.content.toString(), `${n}`);
	assert.deepEqual(message.properties.headers, headers);
}
consumer.ackAll();

// A mandatory message without a route comes back.
producer.publish('amqplib.events', 'invoice', Buffer.from('lost'), {mandatory: true});
const [returned] = await once(producer, 'return');
assert.deepEqual([returned.fields.replyCode, returned.content.toString()], [312, 'lost']);

// A request gets a direct reply.
const nextReply = await consume(producer, 'amq.rabbitmq.reply-to', {noAck: true});
producer.sendToQueue(queue, Buffer.from('ping'), {replyTo: 'amq.rabbitmq.reply-to'});
const request = await next();
consumer.sendToQueue(request.properties.replyTo, Buffer.from('pong'));
consumer.ack(request);
assert.equal((await nextReply()).content.toString(), 'pong');

// Deleting the queue cancels its consumer.
await producer.deleteQueue(queue);
assert.equal(await next(), null);

await Promise.all(connections.map((connection) => connection.close()));
