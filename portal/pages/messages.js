// Messages: what waits where, and how it gets there.
import {html, useState} from '../lib/preact.js';
import {go, segmentOf} from '../ui/address.js';
import {List} from '../ui/list.js';
import {useMay} from '../ui/login.js';
import {Managed} from '../ui/managed.js';
import {Answer, Badge, Tabs, When} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {bytes, many, num, t} from '../ui/text.js';
import {Delayed} from './messages-delayed.js';
import {Connections, Webhooks} from './messages-doors.js';
import {consumersColumn, rateColumns, waitBadges} from './messages-figures.js';
import {Topology} from './messages-map.js';
import {MQTT} from './messages-mqtt.js';
import {NewQueue} from './messages-new.js';
import {Policies} from './messages-policies.js';
import {Publish} from './messages-publish.js';
import {Queue, sumOf} from './messages-queue.js';
import {Topic} from './messages-topic.js';
import {NewTopic, levelNames} from './messages-topic-form.js';
import {HostSelector, VirtualHosts, inHost, localName, selectedHost} from './messages-vhosts.js';

const base = '/portal/messages';

// /portal/messages/queues/NAME is a queue, /portal/messages/topics/NAME a topic, and without a name the list.
export default function Messages({url, rest}) {
	const [kind = 'queues', name] = rest, [asked, ask] = useState('');
	const changesTopics = useMay('changes', 'topic'), changesQueues = useMay('changes', 'queue');
	if (name) return kind === 'topics' ? html`<${Topic} key=${name} name=${name} url=${url} />` : html`<${Queue} key=${name} name=${name} url=${url} />`;

	const Shown = {topics: Topics, map: Topology, delayed: Delayed, webhooks: Webhooks, connections: Connections, mqtt: MQTT, policies: Policies, vhosts: VirtualHosts}[kind] ?? Queues;
	return html`<div class="row"><h1>${t`Messages`}</h1>${!['connections', 'mqtt'].includes(kind) && html`<${HostSelector} />`}<span class="push row">
			${changesTopics && html`<button onClick=${() => ask('publish')}>${t`Publish …`}</button><button onClick=${() => ask('topic')}>${t`New topic …`}</button>`}
			${changesQueues && html`<button onClick=${() => ask('queue')}>${t`New queue …`}</button>`}</span></div>
		${kind === 'mqtt' ? html`<p class="soft">${t`The MQTT clients of all nodes.`}</p>` : html`<${Sentence} key=${selectedHost()} />`}
		<${Tabs} label=${t`Messages`} at=${inHost(kind === 'queues' ? base : `${base}/${kind}`)} tabs=${[[t`Queues`, base], [t`Topics`, base + '/topics'],
			[t`Topology`, base + '/map'], [t`Delayed`, base + '/delayed'], [t`Webhooks`, base + '/webhooks'], [t`Connections`, base + '/connections'],
			['MQTT', base + '/mqtt'], [t`Policies`, base + '/policies'], [t`Virtual hosts`, base + '/vhosts']].map(([label, href]) => [label, inHost(href)])} />
		<section class="first"><${Shown} key=${selectedHost()} url=${url} /></section>
		${asked === 'publish' && html`<${Publish} close=${() => ask('')} />`}
		${asked === 'topic' && html`<${NewTopic} close=${() => ask('')} />`}
		${asked === 'queue' && html`<${NewQueue} close=${() => ask('')} />`}`;
}

// Sentence says what waits in all, as far as the first page of queues tells.
function Sentence() {
	const queues = useGet(inHost('/v1/mq/queues?limit=1000'), {of: 'messages', every: 5000});
	return html`<${Answer} of=${queues}>${(d) => {
		const all = sumOf(d.queues.flatMap((q) => q.groups)), first = d.next_page_token ? t`In the first ${num(d.queues.length)} queues:` + ' '
			: d.filtered ? t`In the queues that you may read:` + ' ' : '';
		const dead = all.dead > 0 && many(all.dead, '1 dead letter', '{} dead letters');
		return html`<p class="soft">${first}${all.waiting || all.held || all.delayed ? t`${many(all.ready, '1 message ready', '{} messages ready')}, ${num(all.running)} running`
			: t`No messages are waiting`}${all.retrying > 0 && ', ' + t`${num(all.retrying)} retrying`}${all.blocked > 0 && ', ' + t`${num(all.blocked)} blocked`}${all.delayed > 0 && ', ' + t`${num(all.delayed)} delayed`}${dead && html`, <strong>${dead}</strong>`}.</p>`;
	}}<//>`;
}

function Queues({url}) {
	const sum = (q, figure) => sumOf(q.groups)[figure];
	const deadGroup = (q) => q.groups.length > 1 ? `group=${encodeURIComponent(q.groups.find((g) => g.dead).name)}&` : '';
	const columns = [
		{name: 'name', head: t`Queue`, value: (q) => localName(q.name), cell: (q) => html`<a class="mono" href="${base}/queues/${segmentOf(q.name)}">${localName(q.name)}</a> <${Managed} list="queues" item=${q} />
			${waitBadges(q)}`},
		consumersColumn(),
		{name: 'ready', head: t`Ready`, value: (q) => sum(q, 'ready'), num: true},
		{name: 'running', head: t`Running`, value: (q) => sum(q, 'running'), num: true},
		{name: 'retrying', head: t`Retrying`, value: (q) => sum(q, 'retrying'), num: true},
		{name: 'blocked', head: t`Blocked`, value: (q) => sum(q, 'blocked'), num: true},
		...rateColumns(),
		{name: 'dead', head: t`Dead letters`, value: (q) => sum(q, 'dead'), num: true,
			cell: (q) => sum(q, 'dead') ? html`<a href="${base}/queues/${segmentOf(q.name)}?${deadGroup(q)}show=dead"><${Badge} is="bad">${num(sum(q, 'dead'))}<//></a>` : num(0)},
		{name: 'size', head: t`Size`, value: (q) => sum(q, 'bytes'), cell: (q) => bytes(sum(q, 'bytes')), num: true},
		{name: 'oldest', head: t`Oldest message`, value: (q) => q.groups.map((g) => g.oldest_due).filter(Boolean).sort()[0] ?? '',
			cell: (q) => { const [first] = q.groups.map((g) => g.oldest_due).filter(Boolean).sort(); return first ? html`<${When} at=${first} />` : '–'; }},
		{name: 'groups', head: t`Consumer groups`, value: (q) => q.groups.map((g) => g.name).filter(Boolean).join(', ')},
	];
	return html`<${List} url=${url} path=${inHost('/v1/mq/queues?activity=true')} field="queues" of="messages" every=${5000} columns=${columns} idOf=${(q) => q.name}
		open=${(q) => go(`${base}/queues/${segmentOf(q.name)}`)}
		empty=${t`No queues yet. A queue stores messages from the topics it is bound to until consumers acknowledge them.`} />`;
}

// The stream of an event log may not respond.
const isUnmeasured = (topic) => topic.kind === 'log' && !topic.kept;

function Topics({url}) {
	const columns = [
		{name: 'name', head: t`Topic`, value: (topic) => localName(topic.name), cell: (topic) => html`<a class="mono" href="${base}/topics/${segmentOf(topic.name)}">${localName(topic.name)}</a> <${Managed} list="topics" item=${topic} />
			${topic.awaits_binding && html`<span class="tag warn">${t`awaits a binding`}</span>`}`},
		{name: 'level', head: t`Delivery guarantee`, value: (topic) => topic.kind === 'log' ? t`event log` : levelNames()[topic.level]},
		{name: 'exchange', head: t`Exchange type`, value: (topic) => topic.exchange?.type ?? ''},
		{name: 'kept', head: t`Retained messages`, value: (topic) => topic.kept?.messages ?? 0, num: true,
			cell: (topic) => isUnmeasured(topic) ? '–' : num(topic.kept?.messages)},
		{name: 'size', head: t`Size`, value: (topic) => topic.kept?.bytes ?? 0, num: true,
			cell: (topic) => isUnmeasured(topic) ? '–' : bytes(topic.kept?.bytes ?? 0)},
		{name: 'description', head: t`Description`, value: (topic) => topic.description ?? ''},
	];
	return html`<${List} url=${url} path=${inHost('/v1/mq/topics')} field="topics" of="messages" every=${5000} columns=${columns} idOf=${(topic) => topic.name}
		open=${(topic) => go(`${base}/topics/${segmentOf(topic.name)}`)}
		empty=${t`No topics yet. Producers publish to a topic, which routes the messages to its bound queues.`} />`;
}
