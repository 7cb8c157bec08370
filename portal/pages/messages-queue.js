// A queue: its groups, the messages that wait, and the dead letters.
import {html, useState} from '../lib/preact.js';
import {go, segmentOf, setQuery} from '../ui/address.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Dialog, Field, Form, Table, Tabs, When} from '../ui/parts.js';
import {call, useAction, useGet} from '../ui/server.js';
import {bytes, many, num, t} from '../ui/text.js';
import {Activity} from './messages-activity.js';
import {Declaration} from './messages-amqp.js';
import {consumersCell, waitBadges} from './messages-figures.js';
import {Content, contentOf} from './messages-parts.js';
import {Publish} from './messages-publish.js';
import {Settings} from './messages-settings.js';
import {DropReasons, MessageState, stateNames} from './messages-states.js';
import {HostCrumb, inHost, localName} from './messages-vhosts.js';

// sumOf adds up the figures of groups.
export function sumOf(groups) {
	const sum = {waiting: 0, held: 0, ready: 0, running: 0, retrying: 0, blocked: 0, dead: 0, delayed: 0, bytes: 0};
	for (const group of groups) for (const figure in sum) sum[figure] += group[figure] ?? 0;
	return sum;
}

export function Queue({name, url}) {
	const path = '/v1/mq/queues/' + segmentOf(name), queue = useGet(path + '?activity=true', {of: 'messages', every: 3000}), [asked, ask] = useState('');
	const show = url.searchParams.get('show') ?? '', here = '/portal/messages/queues/' + segmentOf(name);
	const named = url.searchParams.get('group'), tab = (view) => `${here}?${new URLSearchParams({...named && {group: named}, ...view && {show: view}})}`.replace(/\?$/, '');
	return html`<div class="soft"><a href=${inHost('/portal/messages')}>${t`Messages`}</a><${HostCrumb} /> / ${t`queues`}</div>
		<div class="row"><h1 class="mono">${localName(name)}</h1><${Managed} list="queues" item=${{name}} explain />${queue.data && html`<span class="push row"><button data-writes onClick=${() => ask('publish')}>${t`Publish …`}</button>
			<${PauseButton} path=${path} paused=${queue.data.paused} reload=${queue.reload} ask=${() => ask('pause')} />
			<button data-writes onClick=${() => ask('seek')}>${t`Replay …`}</button>
			<button data-writes onClick=${() => ask('purge')}>${t`Purge …`}</button>
			<button data-writes class="danger" onClick=${() => ask('delete')}>${t`Delete …`}</button></span>`}</div>
		<${Answer} of=${queue}>${(q) => {
			const group = named ?? q.groups[0].name, chosen = q.groups.find((g) => g.name === group) ?? q.groups[0];
			return html`${q.paused && html`<p>${t`This queue is paused. It accepts messages and acknowledgements, and delivers nothing.`}</p>`}
				${q.amqp && html`<${Declaration} queue=${q.amqp} />`}
				<${Groups} path=${path} queue=${q} chosen=${chosen} reload=${queue.reload} />
				<${Tabs} label=${t`Queue`} at=${tab(show)} tabs=${[[t`Activity`, tab('')],
					[chosen.dead ? t`Dead letters (${num(chosen.dead)})` : t`Dead letters`, tab('dead')], [t`Settings`, tab('settings')]]} />
				<section class="first">${show === 'settings' ? html`<${Settings} queue=${q} reload=${queue.reload} />`
					: show === 'dead' ? html`<${DeadLetters} url=${url} path=${path} group=${chosen.name} dead=${chosen.dead} />`
					: html`<${Activity} queue=${name} group=${chosen.name} />
						${chosen.drops && html`<${DropReasons} drops=${chosen.drops} />`}
						<section><h2>${t`Messages`}</h2><${Waiting} url=${url} path=${path} group=${chosen.name} drops=${q.dead_letters === 'drop'} reload=${queue.reload} /></section>`}</section>
				${asked === 'pause' && html`<${Pause} name=${name} path=${path} reload=${queue.reload} close=${() => ask('')} />`}
				${asked === 'seek' && html`<${Seek} name=${name} path=${path} group=${chosen} close=${() => ask('')} />`}
				${asked === 'publish' && html`<${Publish} queue=${name} close=${() => ask('')} />`}
				${['purge', 'delete'].includes(asked) && html`<${Question} what=${asked} name=${name} path=${path} group=${chosen} all=${sumOf(q.groups)} close=${() => ask('')} />`}`;
		}}<//>`;
}

function PauseButton({path, paused, reload, ask}) {
	const {busy, run} = useAction();
	const resume = () => run(() => call('POST', path + '/resume', {}).then(reload));
	return paused
		? html`<button data-writes disabled=${busy} onClick=${resume}>${t`Resume queue`}</button>`
		: html`<button data-writes onClick=${ask}>${t`Pause queue …`}</button>`;
}

function Pause({name, path, reload, close}) {
	const pause = async () => {
		const paused = await call('POST', path + '/pause', {});
		reload();
		return paused;
	};
	return html`<${Confirm} title=${t`Pause queue ${localName(name)}?`} verb=${t`Pause`} action=${pause} close=${close}>
		<p>${t`Its consumers and webhooks get no messages until you resume it. Its TTL and its size limits still apply.`}</p><//>`;
}

// Groups: each gets all messages, and its members share them.
function Groups({path, queue, chosen, reload}) {
	const {run} = useAction(), pause = (g) => run(() => call('PUT', `${path}/groups/${encodeURIComponent(g.name)}`, {paused: !g.paused}).then(reload));
	return html`<section class="groups"><${Table} label=${t`Consumer groups`} rows=${queue.groups} selected=${chosen} open=${queue.groups.length > 1 && ((g) => setQuery({group: g.name}))} columns=${[
		[t`Consumer group`, (g) => html`${g.name || t`(default)`} ${waitBadges({groups: [g]})}`],
		[t`Consumers`, (g) => consumersCell({groups: [g]}), 'num'],
		[t`Ready`, (g) => num(g.ready), 'num'], [t`Running`, (g) => num(g.running), 'num'], [t`Retrying`, (g) => num(g.retrying), 'num'],
		[t`Blocked`, (g) => num(g.blocked), 'num'], [t`Delayed`, (g) => num(g.delayed), 'num'],
		[t`Prepared`, (g) => num(g.prepared), 'num'], [t`Dead letters`, (g) => num(g.dead), 'num'], [t`Dropped`, (g) => num(g.dropped), 'num'],
		[t`Acknowledged`, (g) => num(g.acked), 'num'], [t`Size`, (g) => bytes(g.bytes), 'num'], [t`Oldest message`, (g) => g.oldest_due ? html`<${When} at=${g.oldest_due} />` : '–'],
		['', (g) => g.name && html`<button data-writes class="bare" onClick=${() => pause(g)}>${g.paused ? t`Resume` : t`Pause`}</button>`, 'num']]} /></section>`;
}

const messageColumns = () => [
	{name: 'id', head: t`ID`, value: (m) => m.id, cell: (m) => html`<span class="mono">${m.id}</span>`},
	{name: 'key', head: t`Routing key`, value: (m) => m.key ?? '', cell: (m) => html`<span class="mono">${m.key}</span>`},
	{name: 'content', head: t`Content`, value: contentOf, cell: (m) => html`<span class="mono soft one-line">${contentOf(m)}</span>`},
	{name: 'published', head: t`Published`, value: (m) => m.published, cell: (m) => html`<${When} at=${m.published} />`},
];

// The filter finds a header as NAME=VALUE.
const headerPairs = (m) => Object.entries(m.headers ?? {}).flatMap(([name, values]) => [values].flat().map((value) => `${name}=${value}`));
const unlistedFields = [{name: 'header', value: (m) => headerPairs(m).join(' ')}];

function Waiting({url, path, group, drops, reload}) {
	const [open, show] = useState(null), [asked, ask] = useState(null), [skipped, setSkipped] = useState([]), {run} = useAction();
	const state = url.searchParams.get('state') ?? 'all';
	const columns = [...messageColumns().filter((column) => column.name !== 'published'),
		{name: 'state', head: t`State`, value: (m) => `${m.state} ${m.holder?.member ?? ''}`, cell: (m) => html`<${MessageState} message=${m} />`},
		{name: 'since', head: t`Since`, value: (m) => m.since, cell: (m) => html`<${When} at=${m.since} />`},
		{name: 'error', head: t`Last error`, value: (m) => m.last_error ?? '', cell: (m) => html`<span class="soft one-line">${m.last_error}</span>`}];
	const settle = async (action, messages, done) => {
		const settled = await call('POST', `${path}/messages/${action}`, {group, ids: messages.map((m) => m.id)});
		setSkipped(settled.skipped ?? []);
		reload();
		done();
		return settled;
	};

	return html`<p class="row"><select aria-label=${t`State`} value=${state} onChange=${(e) => setQuery({state: e.target.value === 'all' ? '' : e.target.value})}>
			<option value="all">${t`All states`}</option>${Object.entries(stateNames()).map(([value, name]) => html`<option value=${value}>${name}</option>`)}</select></p>
		${skipped.length > 0 && html`<p class="note warn" role="status">${many(skipped.length, '1 message was skipped:', '{} messages were skipped, for example:')} ${skipped[0].detail}</p>`}
		<${List} key=${`${group} ${state}`} every=${5000} url=${url} path=${`${path}/messages?${new URLSearchParams({group, state})}`} field="messages" columns=${columns} unlisted=${unlistedFields}
			idOf=${(m) => m.id} open=${show} empty=${t`No messages.`} actions=${[
				{name: t`Retry now`, run: (messages, done) => run(() => settle('retry', messages, done))},
				{name: t`Reject …`, danger: true, run: (messages, done) => ask({messages, done})}]} />
		${open && html`<${Drawer} message=${open} close=${() => show(null)} />`}
		${asked && html`<${Confirm} danger title=${many(asked.messages.length, 'Reject 1 message?', 'Reject {} messages?')} verb=${t`Reject`} close=${() => ask(null)}
			action=${() => settle('reject', asked.messages, asked.done)}>
			<p>${drops ? t`This queue keeps no dead letters, so the messages are deleted.` : t`Rejected messages become dead letters.`}</p><//>`}`;
}

const Drawer = ({message, close, children}) => html`<${Dialog} label=${message.id} close=${close}>
	<div class="row"><h1 class="mono">${message.key || message.id}</h1><button class="push" onClick=${close}>${t`Close`}</button></div>
	<${Content} message=${message} />${children}<//>`;

function DeadLetters({url, path, group, dead}) {
	const [open, show] = useState(null), [asked, ask] = useState(null), [moves, setMoves] = useState(0);
	const columns = [...messageColumns(), {name: 'reason', head: t`Reason`, value: (m) => m.death.reason}, {name: 'attempts', head: t`Deliveries`, value: (m) => m.attempt, num: true}];
	const move = (how, messages, body = {}) => call('POST', `${path}/dead/${how}`, {group, ids: messages.map((m) => m.id), ...body})
		.then((moved) => { setMoves((n) => n + 1); return moved; }); // the list is another one now
	return html`${dead > 0 && html`<p data-writes class="soft">${t`Select dead letters to redrive them to their queue, or to delete them. Open one to correct its content first.`}</p>`}
		<${List} key=${`${dead ?? 0} ${moves}`} url=${url} path=${`${path}/dead?group=${group}`} field="messages" columns=${columns} unlisted=${unlistedFields} idOf=${(m) => m.id} open=${show}
			empty=${t`No dead letters.`} actions=${[
				{name: t`Redrive`, run: (messages, done) => move('redrive', messages).then(done)},
				{name: t`Delete …`, danger: true, run: (messages, done) => ask({messages, done})}]} />
		${open && html`<${Mend} message=${open} move=${move} close=${() => show(null)} />`}
		${asked && html`<${Confirm} danger title=${many(asked.messages.length, 'Delete 1 dead letter?', 'Delete {} dead letters?')} verb=${t`Delete`} close=${() => ask(null)}
			action=${() => move('delete', asked.messages).then((moved) => { asked.done(); return moved; })} />`}`;
}

// Mend delivers a dead letter again, with other contents if that is what it needs.
function Mend({message, move, close}) {
	const [text, write] = useState(message.text ?? ''), {busy, run} = useAction(), changed = text !== (message.text ?? '');
	const {key, headers, priority, reply_to} = message;
	const send = () => run(() => move('redrive', [message], changed ? {message: {key, headers, priority, reply_to, text}} : {})).then((done) => done && close());
	return html`<${Drawer} message=${message} close=${close}>${message.text != null && html`<section><h2>${t`Edit before the redrive`}</h2>
		<textarea class="mono wide" rows="8" aria-label=${t`Content`} spellcheck="false" value=${text} onInput=${(e) => write(e.target.value)}></textarea></section>`}
		<p class="row ends"><button data-writes class="main" disabled=${busy} onClick=${send}>${changed ? t`Redrive with changes` : t`Redrive`}</button></p><//>`;
}

// Seek has a group read messages again that its topic has kept.
function Seek({name, path, group, close}) {
	const topics = useGet('/v1/mq/bindings?queue=' + encodeURIComponent(name)).data?.bindings.map((b) => b.topic) ?? [], [topic, choose] = useState(''), [time, type] = useState('');
	const [skip, setSkip] = useState(false);
	const from = topic || topics[0], submit = () => call('POST', path + '/seek', {topic: from, ...(group.name && {group: group.name}), ...(time && {time: new Date(time).toISOString()}), skip: Boolean(time) && skip});
	return html`<${Form} title=${t`Replay messages`} verb=${t`Replay`} ready=${from} submit=${submit} close=${close}>
		<p>${t`If the topic retains messages, the consumer group receives them again, including those it has acknowledged.`}</p>
		<${Field} name="topic" label=${t`Topic`}><select value=${from} onChange=${(e) => choose(e.target.value)}>${[...new Set(topics)].map((one) => html`<option value=${one}>${one}</option>`)}</select><//>
		<${Field} name="time" label=${t`Start time`} hint=${t`Leave empty to start with the oldest retained message.`}><input type="datetime-local" value=${time} onInput=${(e) => type(e.target.value)} /><//>
		${time && html`<label class="row"><input type="checkbox" checked=${skip} onChange=${() => setSkip(!skip)} />${t`Skip earlier messages: delete those that are not consumed yet`}</label>`}<//>`;
}

function Question({what, name, path, group, all, close}) {
	const purge = () => call('POST', path + '/purge', {group: group.name});
	const destroy = () => call('DELETE', path).then((done) => { go(inHost('/portal/messages')); return done; });
	return what === 'purge'
		? html`<${Confirm} danger title=${t`Purge queue ${name}?`} verb=${t`Purge`} word=${name} action=${purge} close=${close}>
			<p>${many(group.ready + group.retrying + group.blocked, '1 message will be deleted.', '{} messages will be deleted.')} ${t`Running messages, delayed messages and dead letters are kept.`}</p><//>`
		: html`<${Confirm} danger title=${t`Delete queue ${name}?`} verb=${t`Delete`} word=${name} action=${destroy} close=${close}>
			<p>${many(all.waiting + all.held + all.delayed + all.dead, 'This also deletes its bindings and 1 message.', 'This also deletes its bindings and {} messages.')}</p><//>`;
}
