// A topic: who gets its messages.
import {html, useState} from '../lib/preact.js';
import {go, segmentOf, setQuery} from '../ui/address.js';
import {useMay} from '../ui/login.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Table, When} from '../ui/parts.js';
import {useAllowed} from '../ui/rights.js';
import {call, useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {Exchange, bindingHeaders, bindingKey} from './messages-amqp.js';
import {NewBinding} from './messages-new.js';
import {Prepared} from './messages-prepared.js';
import {Publish} from './messages-publish.js';
import {TopicSettings} from './messages-topic-form.js';
import {HostCrumb, inHost, localName, resourceOf, shownName} from './messages-vhosts.js';

export function Topic({name, url}) {
	const topic = useGet('/v1/mq/topics/' + segmentOf(name), {of: 'messages', every: 5000}), bindings = useGet('/v1/mq/bindings?topic=' + encodeURIComponent(name), {of: 'messages'}), [asked, ask] = useState(null);
	const isLog = topic.data?.kind === 'log';
	const resource = resourceOf('topic', name);
	const mayWrite = useAllowed('write', resource), mayAdmin = useAllowed('admin', resource), mayDelete = useAllowed('delete', resource) && mayAdmin;
	const changesQueues = useMay('changes', 'queue');
	return html`<div class="soft"><a href=${inHost('/portal/messages')}>${t`Messages`}</a><${HostCrumb} /> / <a href=${inHost('/portal/messages/topics')}>${t`topics`}</a></div>
		<div class="row"><h1 class="mono">${localName(name)}</h1><${Managed} list="topics" item=${{name}} explain />${topic.data && html`<span class="push row">
			${mayWrite && html`<button data-writes onClick=${() => ask({what: 'publish'})}>${t`Publish …`}</button>`}
			${!isLog && changesQueues && html`<button data-writes onClick=${() => ask({what: 'bind'})}>${t`Bind a queue …`}</button>`}
			${mayAdmin && html`<button data-writes onClick=${() => setQuery({show: 'settings'})}>${t`Settings …`}</button>`}
			${isLog && mayDelete && html`<button data-writes class="danger" onClick=${() => ask({what: 'purge'})}>${t`Purge …`}</button>`}
			${mayDelete && html`<button data-writes class="danger" onClick=${() => ask({what: 'delete', revision: topic.data.revision})}>${t`Delete …`}</button>`}</span>`}</div>
		<${Answer} of=${topic}>${(d) => html`<p class="soft">${d.description && d.description + ' · '}${t`Changed`} <${When} at=${d.updated} /> ${t`by`} ${d.actor}.${' '}
			${retainedBy(d)}</p>`}<//>
		${topic.data?.exchange && html`<${Exchange} exchange=${topic.data.exchange} alternate=${localName(topic.data.alternate ?? '')} />`}
		${topic.data?.awaits_binding && html`<div class="note warn">${t`This topic has never had a binding, and rejects publishes until you bind a queue.`}</div>`}
		${topic.data?.unrouted && html`<${Unrouted} of=${topic.data.unrouted} />`}
		${!isLog && html`<section><h2>${t`Bindings`}</h2><${Answer} of=${bindings} none=${(d) => !d.bindings.length}
			empty=${t`No queue is bound to this topic, so no queue receives its messages.`}>${(d) => html`<${Bindings} all=${d.bindings} autoDelete=${topic.data?.exchange?.auto_delete} ask=${ask} />`}<//></section>`}
		${topic.data && html`${!isLog && html`<${Prepared} topic=${name} mayFinish=${mayWrite} />`}
			<${Question} topic=${topic.data} asked=${asked} close=${() => ask(null)} />
			${url.searchParams.get('show') === 'settings' && html`<${TopicSettings} topic=${topic.data} close=${() => setQuery({show: ''})} />`}`}`;
}

function retainedBy({kind, kept, keep_age, keep_messages, keep_bytes}) {
	if (kept) return many(kept.messages, '1 message is retained for replay.', '{} messages are retained for replay.');
	if (kind === 'log') return t`The number of its messages is not known.`;
	return keep_age || keep_messages || keep_bytes ? t`It retains no messages at present.` : t`It has no retention, so its messages cannot be replayed.`;
}

// Unrouted tells of messages that went nowhere: they are not kept, so this is all that is left of them.
const Unrouted = ({of: {messages, last, key}}) => html`<div class="note warn">${many(messages, '1 message was unroutable.', '{} messages were unroutable.')}
	${' '}${key ? t`The last one was published ${html`<${When} at=${last} />`} with routing key ${html`<code>${key}</code>`}.` : t`The last one was published ${html`<${When} at=${last} />`} without a routing key.`}</div>`;

const Bindings = ({all, autoDelete, ask}) => html`<${Table} label=${t`Bindings`} rows=${all} columns=${[
	[t`Queue`, (b) => b.destination ? html`${t`Topic`} <a class="mono" href="/portal/messages/topics/${segmentOf(b.destination)}">${localName(b.destination)}</a>`
		: html`<a class="mono" href="/portal/messages/queues/${segmentOf(b.queue)}">${localName(b.queue)}</a> <${Managed} list="bindings" item=${b} />`],
	[t`Routing key`, bindingKey], [t`Headers`, bindingHeaders],
	['', (b) => html`<button data-writes class="bare" onClick=${() => ask({what: 'unbind', binding: b, deletesTopic: autoDelete && all.length === 1})}>${t`Unbind …`}</button>`, 'num']]} />`;

function Question({topic, asked, close}) {
	const path = '/v1/mq/topics/' + segmentOf(topic.name), name = shownName(topic.name), word = localName(topic.name);
	const remove = async () => {
		await call('DELETE', `${path}?if_revision=${asked.revision}`);
		go(inHost('/portal/messages/topics'));
	};

	switch (asked?.what) {
		case 'publish': return html`<${Publish} topic=${topic.name} close=${close} />`;
		case 'bind': return html`<${NewBinding} topic=${topic.name} close=${close} />`;
		case 'unbind': return html`<${Unbind} binding=${asked.binding} last=${asked.deletesTopic} close=${close} />`;
		case 'purge': return html`<${Confirm} danger title=${t`Purge event log ${name}?`} verb=${t`Purge`} word=${word} close=${close}
			action=${() => call('POST', path + '/purge', {})} done=${({messages}) => many(messages, '1 message was deleted.', '{} messages were deleted.')}>
			<p>${t`All its messages will be deleted, also those that consumers have not read.`} ${retainedBy(topic)}</p><//>`;
		case 'delete': return html`<${Confirm} danger title=${t`Delete topic ${name}?`} verb=${t`Delete`} word=${word} close=${close}
			action=${remove} done=${t`Topic ${name} was deleted.`}>
			<p>${topic.kind === 'log' ? t`All its messages will be deleted, also those that consumers have not read.`
				: t`This also deletes its bindings and its retained messages. Messages that are already in queues stay there.`}
				${' '}${topic.kept && retainedBy(topic)} ${t`Publishing to it will fail.`}
				${' '}${topic.pending?.prepared > 0 && t`Its prepared messages can no longer be committed.`}</p><//>`;
	}
}

const Unbind = ({binding: b, last, close}) => html`<${Confirm} title=${t`Unbind ${localName(b.destination ?? b.queue)} from ${shownName(b.topic)}?`}
		verb=${t`Unbind`} action=${() => unbind(b)} done=${t`The binding was deleted.`} close=${close}>
	<dl class="pairs"><dt>${t`Routing key`}</dt><dd>${bindingKey(b)}</dd><dt>${t`Headers`}</dt><dd>${bindingHeaders(b)}</dd></dl>
	<p>${b.destination ? t`The topic receives no new messages through this binding.` : t`The queue keeps its messages, but receives no new ones through this binding.`}</p>
	${last && html`<p>${t`This is the last binding of an auto-delete exchange, so the topic is deleted too.`}</p>`}<//>`;

function unbind({topic, queue, destination, key = '', headers, amqp, id}) {
	return call('DELETE', '/v1/mq/bindings?' + new URLSearchParams({topic, ...(headers || amqp ? {id} : {key}), ...(destination ? {destination} : {queue})}));
}
