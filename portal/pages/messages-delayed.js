// Delayed: messages that are not due yet, each of which can be cancelled.
import {html, useState} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {callEach, Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {Confirm, When} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {contentOf} from './messages-parts.js';
import {inHost, localName} from './messages-vhosts.js';

// A message that was published straight to a queue has the default exchange as its topic, and the queue as its key.
const queueOf = ({topic = '', key}) => localName(topic) ? '' : topic + key;
const pathOf = (m) => queueOf(m) ? `/v1/mq/queues/${segmentOf(queueOf(m))}/delayed/${m.id}` : `/v1/mq/topics/${segmentOf(m.topic)}/delayed/${m.id}`;

export function Delayed({url}) {
	const [asked, ask] = useState(null);
	const columns = [
		{name: 'due', head: t`Delivery time`, value: (m) => m.due, cell: (m) => html`<${When} at=${m.due} />`},
		{name: 'topic', head: t`Topic`, value: (m) => localName(m.topic ?? '')},
		{name: 'queue', head: t`Queue`, value: (m) => localName(queueOf(m))},
		{name: 'key', head: t`Routing key`, value: (m) => m.key ?? '', cell: (m) => html`<span class="mono">${m.key}</span>`},
		{name: 'content', head: t`Content`, value: contentOf, cell: (m) => html`<span class="mono soft one-line">${contentOf(m)}</span>`},
		{name: 'id', head: t`ID`, value: (m) => m.id, cell: (m) => html`<span class="mono">${m.id}</span>`},
	];
	const cancel = (messages) => callEach(messages, (m) => m.id, (m) => call('DELETE', pathOf(m)));
	return html`<${List} url=${url} path=${inHost('/v1/mq/delayed')} field="messages" every=${5000} columns=${columns} idOf=${(m) => m.id} empty=${t`No delayed messages.`}
			actions=${[{name: t`Cancel …`, danger: true, run: (messages, done) => ask({messages, done})}]} />
		${asked && html`<${Confirm} danger title=${many(asked.messages.length, 'Cancel 1 message?', 'Cancel {} messages?')} verb=${t`Cancel delivery`}
			close=${() => ask(null)} action=${() => cancel(asked.messages).then(asked.done)} done=${many(asked.messages.length, '1 message was cancelled.', '{} messages were cancelled.')}>
			<p>${t`The messages are deleted, and no queue or consumer group receives them.`}</p>
			<${Names} names=${asked.messages.map((m) => `${m.id} (${localName(queueOf(m) || m.topic)})`)} /><//>`}`;
}
