// Uses MQTT.js with its default options. Arguments: pairs of URLs, of the publisher's and the subscriber's node.
import assert from 'node:assert/strict';
import {Buffer} from 'node:buffer';
import {randomUUID} from 'node:crypto';
import {EventEmitter, on} from 'node:events';
import {argv} from 'node:process';

import mqtt from 'mqtt';

/**
 * Returns a function that waits for the client's next message.
 * @param {import('mqtt').MqttClient} client
 * @returns {() => Promise<import('mqtt').IPublishPacket>}
 */
function listen(client) {
	const emitter = new EventEmitter();
	const messages = on(emitter, 'message');
	client.on('message', (_topic, _payload, packet) => emitter.emit('message', packet));
	return async () => (await messages.next()).value?.[0];
}

/**
 * @param {string[]} urls
 * @param {import('mqtt').IClientOptions} options
 */
async function exchange(urls, options) {
	const topic = `fleet/node/${randomUUID()}`;
	const publisher = await mqtt.connectAsync(urls[0], options);
	const subscriber = await mqtt.connectAsync(urls[1], options);
	const next = listen(subscriber);

	const large = Buffer.alloc(200_000, 'abc');
	await publisher.publishAsync(topic, large, {qos: 1, retain: true});
	await subscriber.subscribeAsync(`${topic}/#`, {qos: 2});
	const kept = await next();
	assert.ok(kept.retain && large.equals(Buffer.from(kept.payload)));

	const payloads = Array.from({length: 50}, (_, i) => String(i));
	await Promise.all(payloads.map((payload) => publisher.publishAsync(`${topic}/a b`, payload, {qos: 2})));
	for (const payload of payloads) {
		const message = await next();
		assert.deepEqual([message.topic, String(message.payload)], [`${topic}/a b`, payload]);
	}

	await subscriber.publishAsync(topic, 'own', {properties: {contentType: 'text/plain'}});
	assert.equal((await next()).properties?.contentType, options.protocolVersion === 5 ? 'text/plain' : undefined);

	await publisher.endAsync();
	await subscriber.endAsync();
}

for (let i = 2; i < argv.length; i += 2) {
	await exchange(argv.slice(i, i + 2), {});
	await exchange(argv.slice(i, i + 2), {protocolVersion: 5, autoAssignTopicAlias: true});
}
