// Topology: topics on the left, the queues that they reach on the right, and on the lines which keys go there.
import {html} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {Links} from '../ui/links.js';
import {Answer} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {many, num, t} from '../ui/text.js';
import {sumOf} from './messages-queue.js';
import {inHost, localName, storedName} from './messages-vhosts.js';

const most = 200; // more than that nobody can follow with the eye
const topicLink = (name) => ({href: '/portal/messages/topics/' + segmentOf(storedName(name))});

export function Topology() {
	const bindings = useGet(inHost('/v1/mq/bindings'), {of: 'messages'}), queues = useGet(inHost('/v1/mq/queues?limit=1000'), {of: 'messages', every: 5000});
	const waiting = (name) => {
		const queue = queues.data?.queues.find((q) => localName(q.name) === name);
		return queue && many(sumOf(queue.groups).ready, '1 ready', '{} ready');
	};
	return html`<${Answer} of=${bindings} none=${(d) => !d.bindings.length} empty=${t`No queue is bound to a topic yet.`}>${(d) => html`
		<${Links} label=${t`Topology`} lines=${d.bindings.filter((b) => b.queue).slice(0, most).map((b) => ({from: localName(b.topic), to: localName(b.queue), text: b.key}))}
			left=${topicLink}
			right=${(name) => ({href: '/portal/messages/queues/' + segmentOf(storedName(name)), note: waiting(name)})} />
		${d.bindings.some((b) => b.destination) && html`<h2>${t`Bindings between topics`}</h2><${Links} label=${t`Bindings between topics`} left=${topicLink} right=${topicLink}
			lines=${d.bindings.filter((b) => b.destination).slice(0, most).map((b) => ({from: localName(b.topic), to: localName(b.destination), text: b.key}))} />`}
		${d.bindings.length > most && html`<p class="soft">${t`Showing the first ${num(most)} of ${num(d.bindings.length)} bindings.`}</p>`}`}<//>`;
}
