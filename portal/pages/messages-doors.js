// How messages leave and arrive: webhooks that get them, and the clients that are connected.
import {html, useState} from '../lib/preact.js';
import {segmentOf, setQuery} from '../ui/address.js';
import {callEach, Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Field, Table, When} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {bytes, many, num, t} from '../ui/text.js';
import {AMQPConnections} from './messages-amqp.js';
import {inHost, localName} from './messages-vhosts.js';
import {EditWebhook, NewWebhook, setWebhook, webhookName, webhookSpec} from './messages-webhook-form.js';

const groupQuery = (w) => w.group ? '?group=' + encodeURIComponent(w.group) : '';

function statusOf(w) {
	if (w.blocked) return t`blocked`;
	if (w.disabled) return t`disabled`;
	if (w.queue_paused) return t`queue paused`;
	if (w.paused_until) return t`paused`;
	return w.error ? t`failing` : t`active`;
}

export function Webhooks({url}) {
	const [dialog, setDialog] = useState(null), close = () => setDialog(null);
	const columns = [
		{name: 'queue', head: t`Queue`, value: (w) => localName(w.queue), cell: (w) => html`<a class="mono" href="/portal/messages/queues/${segmentOf(w.queue)}">${localName(w.queue)}</a> <${Managed} list="webhooks" item=${w} />`},
		{name: 'group', head: t`Consumer group`, value: (w) => w.group ?? ''},
		{name: 'url', head: t`URL`, value: (w) => w.url, cell: (w) => html`<span class="mono">${w.url}</span>`},
		{name: 'signed', head: t`Signed`, value: (w) => w.signed ? t`yes` : t`no`},
		{name: 'parallel', head: t`Concurrency`, value: (w) => w.parallel ?? 4, num: true},
		{name: 'format', head: t`Format`, value: (w) => w.format ?? 'raw'},
		{name: 'headers', head: t`Headers`, value: (w) => Object.keys(w.headers ?? {}).join(', ')},
		{name: 'owner', head: t`Owner`, value: (w) => w.owner ?? '–'},
		{name: 'status', head: t`Status`, value: statusOf, cell: (w) => html`${statusOf(w)} <span class="soft">${w.blocked ?? w.error}</span>`},
		{name: 'actions', head: t`Actions`,
			cell: (w) => html`<button data-writes class="bare" onClick=${() => setDialog(html`<${EditWebhook} hook=${w} close=${close} />`)}>${t`Edit …`}</button>`},
	];
	const confirm = (Question) => (hooks, done) => setDialog(html`<${Question} hooks=${hooks} done=${done} close=${close} />`);
	return html`<p class="row"><span class="soft">${t`Each message is sent as a POST request. A 2xx response acknowledges it.`}</span>
			<button data-writes class="push" onClick=${() => setDialog(html`<${NewWebhook} close=${close} />`)}>${t`New webhook …`}</button></p>
		<${List} url=${url} path=${inHost('/v1/mq/webhooks')} whole field="webhooks" of="messages" every=${5000} columns=${columns} idOf=${(w) => `${localName(w.queue)}/${w.group ?? ''}`}
			empty=${t`No webhooks yet.`} actions=${[{name: t`Enable …`, run: confirm(EnableWebhooks)}, {name: t`Delete …`, danger: true, run: confirm(DeleteWebhooks)}]} />
		${dialog}`;
}

const WebhookNames = ({hooks}) => html`<${Names} names=${hooks.map((w) => `${webhookName(w)}: ${w.url}`)} />`;

function EnableWebhooks({hooks, done, close}) {
	const enable = () => callEach(hooks, webhookName, (w) => setWebhook(w.queue, {...webhookSpec(w), disabled: false}, w.revision)).then(done);
	return html`<${Confirm} title=${t`Resume delivery?`} verb=${t`Enable`} action=${enable} close=${close}
			done=${many(hooks.length, '1 webhook was enabled.', '{} webhooks were enabled.')}><${WebhookNames} hooks=${hooks} />
		<p>${t`This also ends a pause that the endpoint requested.`} ${hooks.some((w) => w.owner) && t`You become the owner, whose permissions the deliveries need.`}</p><//>`;
}

function DeleteWebhooks({hooks, done, close}) {
	const remove = () => callEach(hooks, webhookName, (w) => call('DELETE', `/v1/mq/queues/${segmentOf(w.queue)}/webhook${groupQuery(w)}`)).then(done);
	return html`<${Confirm} danger title=${many(hooks.length, 'Delete 1 webhook?', 'Delete {} webhooks?')} verb=${t`Delete`} action=${remove} close=${close}
			done=${many(hooks.length, '1 webhook was deleted.', '{} webhooks were deleted.')}><${WebhookNames} hooks=${hooks} />
		<p>${t`Their secrets are deleted too. Messages stay in the queue until a consumer receives them.`}</p><//>`;
}

// Connections are those of one node's NATS and AMQP listeners.
export function Connections({url}) {
	const cluster = useGet('/v1/system/cluster', {of: 'cluster'}), nodes = cluster.data?.nodes.map((n) => n.id) ?? [], node = url.searchParams.get('node') ?? '';
	const door = useGet('/v1/mq/nats' + (node ? '?node=' + encodeURIComponent(node) : ''), {every: 5000});
	const amqp = useGet('/v1/mq/amqp' + (node ? '?node=' + encodeURIComponent(node) : '')), natsIsOff = door.error?.code === 'service_off';
	return html`${nodes.length > 1 && html`<${Field} name="node" label=${t`Node`}><select value=${node || (amqp.data?.node ?? door.data?.node)} onChange=${(e) => setQuery({node: e.target.value})}>
			${nodes.map((id) => html`<option>${id}</option>`)}</select><//>`}
		${natsIsOff ? html`<p class="soft">${t`This node is not accepting NATS connections.`}</p>` : html`<${Answer} of=${door}>${(d) => html`
			<p class="soft">${d.serving ? t`NATS clients connect to ${html`<code>${d.address}</code>`}.` : t`This node is not accepting NATS connections.`}</p>
			${d.connections.length ? html`<${Clients} all=${d.connections} />` : html`<p class="empty">${t`No connections.`}</p>`}
			${d.truncated && html`<p class="note">${t`Only the first ${num(d.connections.length)} are shown.`}</p>`}`}<//>`}
		<${AMQPConnections} url=${url} listener=${amqp} />`;
}

const Clients = ({all}) => html`<${Table} label=${t`Connections`} rows=${all} columns=${[
	[t`Client`, (c) => html`${c.name || t`(unnamed)`} <span class="soft">${c.kind} ${c.language} ${c.version}</span>`], [t`User`, (c) => c.user ?? ''],
	[t`Address`, (c) => html`<span class="mono">${c.address}</span>`], [t`Since`, (c) => html`<${When} at=${c.since} />`],
	[t`Subscriptions`, (c) => num(c.subscriptions), 'num'], [t`Sent`, (c) => num(c.in), 'num'], [t`Received`, (c) => num(c.out), 'num'], [t`Pending bytes`, (c) => bytes(c.pending_bytes), 'num']]} />`;
