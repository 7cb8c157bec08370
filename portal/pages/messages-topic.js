// A topic: who gets its messages.
import {html, useState} from '../lib/preact.js';
import {go, segmentOf} from '../ui/address.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Field, Form, Table, When} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {Exchange, bindingHeaders, bindingKey} from './messages-amqp.js';
import {Prepared} from './messages-prepared.js';
import {Publish} from './messages-publish.js';
import {HostCrumb, inHost, localName} from './messages-vhosts.js';

export function Topic({name}) {
	const topic = useGet('/v1/mq/topics/' + segmentOf(name), {of: 'messages', every: 5000}), bindings = useGet('/v1/mq/bindings?topic=' + encodeURIComponent(name), {of: 'messages'}), [asked, ask] = useState(null);
	return html`<div class="soft"><a href=${inHost('/portal/messages')}>${t`Messages`}</a><${HostCrumb} /> / <a href=${inHost('/portal/messages/topics')}>${t`topics`}</a></div>
		<div class="row"><h1 class="mono">${localName(name)}</h1><${Managed} list="topics" item=${{name}} explain />${topic.data && html`<span class="push row"><button data-writes onClick=${() => ask({what: 'publish'})}>${t`Publish …`}</button>
			<button data-writes onClick=${() => ask({what: 'bind'})}>${t`Bind a queue …`}</button>
			${topic.data.kind === 'log' && html`<button data-writes class="danger" onClick=${() => ask({what: 'purge', kept: topic.data.kept})}>${t`Purge …`}</button>`}
			<button data-writes class="danger" onClick=${() => ask({what: 'delete'})}>${t`Delete …`}</button></span>`}</div>
		<${Answer} of=${topic}>${(d) => html`<p class="soft">${d.description && d.description + ' · '}${t`Changed`} <${When} at=${d.updated} /> ${t`by`} ${d.actor}.${' '}
			${d.kept && many(d.kept.messages, '1 message is retained for replay.', '{} messages are retained for replay.')}</p>`}<//>
		${topic.data?.exchange && html`<${Exchange} exchange=${topic.data.exchange} alternate=${topic.data.alternate} />`}
		${topic.data?.awaits_binding && html`<div class="note warn">${t`This topic has never had a binding, and rejects publishes until you bind a queue.`}</div>`}
		${topic.data?.unrouted && html`<${Unrouted} of=${topic.data.unrouted} />`}
		<section><h2>${t`Bindings`}</h2><${Answer} of=${bindings} none=${(d) => !d.bindings.length}
			empty=${t`No queue is bound to this topic, so no queue receives its messages.`}>${(d) => html`<${Bindings} all=${d.bindings} ask=${ask} />`}<//></section>
		<${Prepared} topic=${name} />
		<${Question} name=${name} asked=${asked} close=${() => ask(null)} />`;
}

// Unrouted tells of messages that went nowhere: they are not kept, so this is all that is left of them.
const Unrouted = ({of: {messages, last, key}}) => html`<div class="note warn">${many(messages, '1 message was unroutable.', '{} messages were unroutable.')}
	${' '}${key ? t`The last one was published ${html`<${When} at=${last} />`} with routing key ${html`<code>${key}</code>`}.` : t`The last one was published ${html`<${When} at=${last} />`} without a routing key.`}</div>`;

const Bindings = ({all, ask}) => html`<${Table} label=${t`Bindings`} rows=${all} columns=${[
	[t`Queue`, (b) => b.destination ? html`${t`Topic`} <a class="mono" href="/portal/messages/topics/${segmentOf(b.destination)}">${localName(b.destination)}</a>`
		: html`<a class="mono" href="/portal/messages/queues/${segmentOf(b.queue)}">${localName(b.queue)}</a> <${Managed} list="bindings" item=${b} />`],
	[t`Routing key`, bindingKey], [t`Headers`, bindingHeaders],
	['', (b) => html`<button data-writes class="bare" onClick=${() => ask({what: 'unbind', binding: b})}>${t`Unbind …`}</button>`, 'num']]} />`;

function Question({name, asked, close}) {
	const [queue, choose] = useState(''), [key, type] = useState('');
	const queues = useGet(asked?.what === 'bind' && inHost('/v1/mq/queues?limit=1000')).data?.queues ?? [];
	switch (asked?.what) {
		case 'publish': return html`<${Publish} topic=${name} close=${close} />`;
		case 'bind': return html`<${Form} title=${t`Bind a queue`} verb=${t`Bind`} ready=${queue} close=${close} submit=${() => call('POST', '/v1/mq/bindings', {topic: name, queue, key})}>
			<${Field} name="queue" label=${t`Queue`}><select value=${queue} onChange=${(e) => choose(e.target.value)}><option value="" disabled>${t`Select …`}</option>
				${queues.map((q) => html`<option value=${q.name}>${localName(q.name)}</option>`)}</select><//>
			<${Field} name="key" label=${t`Routing key pattern`} hint=${t`Words separated by dots: * matches one word, and a final > matches the rest. Leave empty to match every message.`}>
				<input class="mono" value=${key} placeholder="order.*" onInput=${(e) => type(e.target.value)} /><//><//>`;
		case 'unbind': return html`<${Confirm} title=${t`Unbind ${asked.binding.destination ?? asked.binding.queue}?`} verb=${t`Unbind`} close=${close} action=${() => unbind(asked.binding)}>
			<p>${t`The queue keeps its messages, but receives no new ones through this binding.`}</p><//>`;
		case 'purge': return html`<${Confirm} danger title=${t`Purge event log ${name}?`} verb=${t`Purge`} word=${name} close=${close}
			action=${() => call('POST', `/v1/mq/topics/${segmentOf(name)}/purge`, {})}>
			<p>${asked.kept && many(asked.kept.messages, '1 message will be deleted.', '{} messages will be deleted.')}</p><//>`;
		case 'delete': return html`<${Confirm} danger title=${t`Delete topic ${name}?`} verb=${t`Delete`} word=${name} close=${close}
			action=${() => call('DELETE', '/v1/mq/topics/' + segmentOf(name)).then((done) => { go(inHost('/portal/messages/topics')); return done; })}>
			<p>${t`This also deletes its bindings. Publishing to it will fail.`}</p><//>`;
	}
}

function unbind({topic, queue, destination, key = '', headers, amqp, id}) {
	return call('DELETE', '/v1/mq/bindings?' + new URLSearchParams({topic, ...(headers || amqp ? {id} : {key}), ...(destination ? {destination} : {queue})}));
}
