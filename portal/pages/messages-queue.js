// A queue: its groups, and the messages that wait.
import {html, useState} from '../lib/preact.js';
import {segmentOf, setQuery} from '../ui/address.js';
import {Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {ActionButton, Answer, Confirm, Table, Tabs, When} from '../ui/parts.js';
import {useAllowed} from '../ui/rights.js';
import {call, useGet} from '../ui/server.js';
import {bytes, many, num, t} from '../ui/text.js';
import {Activity} from './messages-activity.js';
import {Declaration} from './messages-amqp.js';
import {DeadLetters} from './messages-dead.js';
import {consumersCell, waitBadges} from './messages-figures.js';
import {Drawer, messageColumns, unlistedFields} from './messages-parts.js';
import {Publish} from './messages-publish.js';
import {DeleteQueue, groupName, Purge, queuePath, Replay} from './messages-queue-dialogs.js';
import {Settings} from './messages-settings.js';
import {DropReasons, MessageState, stateNames} from './messages-states.js';
import {HostCrumb, inHost, localName, resourceOf, shownName} from './messages-vhosts.js';

// sumOf adds up the figures of groups.
export function sumOf(groups) {
	const sum = {waiting: 0, held: 0, ready: 0, running: 0, retrying: 0, blocked: 0, dead: 0, delayed: 0, bytes: 0};
	for (const group of groups) for (const figure in sum) sum[figure] += group[figure] ?? 0;
	return sum;
}

export function Queue({name, url}) {
	const resource = resourceOf('queue', name);
	const may = {
		admin: useAllowed('admin', resource), delete: useAllowed('delete', resource),
		publish: useAllowed('publish', resource), consume: useAllowed('consume', resource),
	};
	const path = queuePath(name), queue = useGet(path + '?activity=true', {of: 'messages', every: 3000}), [asked, ask] = useState('');
	const show = url.searchParams.get('show') ?? '', here = '/portal/messages/queues/' + segmentOf(name);
	const named = url.searchParams.get('group'), tab = (view) => `${here}?${new URLSearchParams({...named && {group: named}, ...view && {show: view}})}`.replace(/\?$/, '');
	return html`<div class="soft"><a href=${inHost('/portal/messages')}>${t`Messages`}</a><${HostCrumb} /> / ${t`queues`}</div>
		<div class="row"><h1 class="mono">${localName(name)}</h1><${Managed} list="queues" item=${{name}} explain />${queue.data && html`<span class="push row">
			${may.publish && html`<button data-writes onClick=${() => ask('publish')}>${t`Publish …`}</button>`}
			${may.admin && html`<${PauseButton} name=${name} paused=${queue.data.paused} ask=${() => ask('pause')} />`}
			${may.admin && may.delete && html`<button data-writes onClick=${() => ask('seek')}>${t`Replay …`}</button>`}
			${may.delete && html`<button data-writes onClick=${() => ask('purge')}>${t`Purge …`}</button>`}
			${may.admin && may.delete && html`<button data-writes class="danger" onClick=${() => ask('delete')}>${t`Delete …`}</button>`}</span>`}</div>
		<${Answer} of=${queue}>${(q) => {
			const group = named ?? q.groups[0].name, chosen = q.groups.find((g) => g.name === group) ?? q.groups[0], close = () => ask('');
			return html`${q.paused && html`<p>${t`This queue is paused. It accepts messages and acknowledgements, and delivers nothing.`}</p>`}
				${chosen.name !== group && html`<p class="note warn">${t`Consumer group ${group} does not exist. This page shows ${groupName(chosen.name)}.`}</p>`}
				${q.amqp && html`<${Declaration} queue=${q.amqp} />`}
				<${Groups} path=${path} queue=${q} chosen=${chosen} may=${may} />
				<${Tabs} label=${t`Queue`} at=${tab(show)} tabs=${[[t`Activity`, tab('')],
					[chosen.dead ? t`Dead letters (${num(chosen.dead)})` : t`Dead letters`, tab('dead')], [t`Settings`, tab('settings')]]} />
				<section class="first">${show === 'settings' ? html`<${Settings} queue=${q} readOnly=${!may.admin} />`
					: show === 'dead' ? html`<${DeadLetters} key=${chosen.name} url=${url} queue=${name} group=${chosen.name} count=${chosen.dead} may=${may} />`
					: html`<${Activity} queue=${name} group=${chosen.name} />
						${chosen.drops && html`<${DropReasons} drops=${chosen.drops} />`}
						<section><h2>${t`Messages`}</h2><${Waiting} key=${chosen.name} url=${url} queue=${q} group=${chosen.name} may=${may} /></section>`}</section>
				${asked === 'pause' && html`<${Pause} name=${name} close=${close} />`}
				${asked === 'seek' && html`<${Replay} queue=${q} group=${chosen.name} close=${close} />`}
				${asked === 'publish' && html`<${Publish} queue=${name} close=${close} />`}
				${asked === 'purge' && html`<${Purge} queue=${q} only=${named} close=${close} />`}
				${asked === 'delete' && html`<${DeleteQueue} queue=${q} close=${close} />`}`;
		}}<//>`;
}

function PauseButton({name, paused, ask}) {
	return paused
		? html`<${ActionButton} action=${() => call('POST', queuePath(name) + '/resume', {})} done=${t`Queue ${shownName(name)} was resumed.`}>${t`Resume queue`}<//>`
		: html`<button data-writes onClick=${ask}>${t`Pause queue …`}</button>`;
}

function Pause({name, close}) {
	return html`<${Confirm} title=${t`Pause queue ${shownName(name)}?`} verb=${t`Pause`} done=${t`Queue ${shownName(name)} was paused.`} close=${close}
			action=${() => call('POST', queuePath(name) + '/pause', {})}>
		<p>${t`Its consumers and webhooks get no messages until you resume it. Its TTL and its size limits still apply.`}</p><//>`;
}

const PauseGroupButton = ({path, group: {name, paused}}) => html`<${ActionButton} class="bare"
	action=${() => call('PUT', `${path}/groups/${segmentOf(name)}`, {paused: !paused})}
	done=${paused ? t`Consumer group ${name} was resumed.` : t`Consumer group ${name} was paused.`}>${paused ? t`Resume` : t`Pause`}<//>`;

// Groups: each gets all messages, and its members share them.
function Groups({path, queue, chosen, may}) {
	return html`<section class="groups"><${Table} label=${t`Consumer groups`} rows=${queue.groups} selected=${chosen} open=${queue.groups.length > 1 && ((g) => setQuery({group: g.name}))} columns=${[
		[t`Consumer group`, (g) => html`${groupName(g.name)} ${waitBadges({groups: [g]})}`],
		[t`Consumers`, (g) => consumersCell({groups: [g]}), 'num'],
		[t`Ready`, (g) => num(g.ready), 'num'], [t`Running`, (g) => num(g.running), 'num'], [t`Retrying`, (g) => num(g.retrying), 'num'],
		[t`Blocked`, (g) => num(g.blocked), 'num'], [t`Delayed`, (g) => num(g.delayed), 'num'],
		[t`Prepared`, (g) => num(g.prepared), 'num'], [t`Dead letters`, (g) => num(g.dead), 'num'], [t`Dropped`, (g) => num(g.dropped), 'num'],
		[t`Acknowledged`, (g) => num(g.acked), 'num'], [t`Size`, (g) => bytes(g.bytes), 'num'], [t`Oldest message`, (g) => g.oldest_due ? html`<${When} at=${g.oldest_due} />` : '–'],
		['', (g) => may.admin && g.name && html`<${PauseGroupButton} path=${path} group=${g} />`, 'num']]} /></section>`;
}

function Waiting({url, queue, group, may}) {
	const [open, show] = useState(null), [asked, ask] = useState(null);
	const state = url.searchParams.get('state') ?? 'all', path = queuePath(queue.name);
	const columns = [...messageColumns().filter((column) => column.name !== 'published'),
		{name: 'state', head: t`State`, value: (m) => `${m.state} ${m.holder?.member ?? ''}`, cell: (m) => html`<${MessageState} message=${m} />`},
		{name: 'since', head: t`Since`, value: (m) => m.since, cell: (m) => html`<${When} at=${m.since} />`},
		{name: 'error', head: t`Last error`, value: (m) => m.last_error ?? '', cell: (m) => html`<span class="soft one-line">${m.last_error}</span>`}];
	const settle = async (action, messages) => {
		const {skipped = []} = await call('POST', `${path}/messages/${action}`, {group, ids: messages.map((m) => m.id)});
		if (skipped.length > 0) throw {detail: t`${num(skipped.length)} of ${num(messages.length)} messages were skipped, for example: ${skipped[0].detail}`};
	};

	return html`<p class="row"><select aria-label=${t`State`} value=${state} onChange=${(e) => setQuery({state: e.target.value === 'all' ? '' : e.target.value})}>
			<option value="all">${t`All states`}</option>${Object.entries(stateNames()).map(([value, name]) => html`<option value=${value}>${name}</option>`)}</select></p>
		<${List} key=${state} every=${5000} url=${url} path=${`${path}/messages?${new URLSearchParams({group, state})}`} field="messages" columns=${columns} unlisted=${unlistedFields}
			idOf=${(m) => m.id} open=${show} empty=${t`No messages.`} actions=${may.consume && [
				{name: t`Retry now`, write: (messages) => settle('retry', messages), done: (messages) => many(messages.length, '1 message is ready.', '{} messages are ready.')},
				{name: t`Reject …`, danger: true, run: (messages, done) => ask({messages, done})}]} />
		${open && html`<${Drawer} message=${open} close=${() => show(null)} />`}
		${asked && html`<${Confirm} danger title=${many(asked.messages.length, 'Reject 1 message?', 'Reject {} messages?')} verb=${t`Reject`} close=${() => ask(null)}
			action=${() => settle('reject', asked.messages).then(asked.done)} done=${many(asked.messages.length, '1 message was rejected.', '{} messages were rejected.')}>
			<p>${t`Consumer group ${groupName(group)} of queue ${shownName(queue.name)} will not receive them.`} ${fateOfRejected(queue)}</p>
			<${Names} names=${asked.messages.map((m) => m.id)} /><//>`}`;
}

function fateOfRejected({amqp, dead_letters}) {
	const exchange = amqp?.dead_letter_exchange;
	if (exchange !== undefined) return t`They go to the dead-letter exchange: ${localName(exchange) || t`the default exchange`}.`;
	return dead_letters === 'drop' ? t`This queue keeps no dead letters, so the messages are deleted.` : t`Rejected messages become dead letters.`;
}
