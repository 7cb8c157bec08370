// @ts-check
// MQTT: the totals of all nodes, and their sessions, subscriptions and retained messages.
import {html, useState} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {callEach, Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {useMay} from '../ui/login.js';
import {Answer, Badge, Confirm, Dialog, Field, Form, Tabs, When} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {bytes, many, num, t} from '../ui/text.js';
import {Body, contentOf} from './messages-parts.js';

/** @typedef {{messages: number, bytes: number, dropped: number}} Backlog */
/** @typedef {{done: boolean, problem?: string, skipped?: string[]}} Import */
/** @typedef {{address?: string, import: Import, sessions: number, connected: number, subscriptions: number, retained: number, backlog: Backlog}} Status */
/**
 * @typedef {{client_id: string, owner?: string, connected: boolean, protocol: string, node?: string, address?: string, since: string,
 *   persistent: boolean, expires?: string, will_topic?: string, subscriptions: number, backlog: Backlog}} Session
 */
/** @typedef {{client_id: string, filter: string, qos: number, no_local?: boolean, retain_as_published?: boolean, shared?: Backlog}} Subscription */
/** @typedef {{topic: string, qos: number, published: string, expires?: string, headers?: Record<string, string | string[]>, text?: string, data?: string}} Retained */
/**
 * @typedef {object} Change
 * @property {string} title
 * @property {string} verb
 * @property {string} effect
 * @property {string[]} names
 * @property {(name: string) => Promise<unknown>} request Makes the change for one of the names.
 * @property {string} outcome The sentence that confirms it.
 * @property {() => void} done
 */
/** @typedef {{url: URL, confirm: (change: Change) => void}} ListProps */
/** @typedef {Event & {target: HTMLInputElement}} InputEvent */
/**
 * @template Row
 * @typedef {{name: string, head: unknown, value: (row: Row) => unknown, cell?: (row: Row) => unknown, num?: boolean}[]} Columns
 */

const page = '/portal/messages/mqtt', api = '/v1/mq/mqtt';
const refreshMs = 5000;
const streams = ['$MQTT_sess', '$MQTT_owners', '$MQTT_rmsgs', '$MQTT_msgs', '$MQTT_qos2in', '$MQTT_out'];

/**
 * withQuery appends the parameters that are not empty.
 * @param {string} path @param {Record<string, string>} parameters
 */
function withQuery(path, parameters) {
	const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value));
	return query.size ? `${path}?${query}` : path;
}

/** @param {URL} url @param {string[]} names */
const parametersOf = (url, names) => Object.fromEntries(names.map((name) => [name, url.searchParams.get(name) ?? '']));

/** @param {string | undefined} text */
const mono = (text) => html`<span class="mono">${text}</span>`;

/** @param {string | undefined} time */
const expiry = (time) => time ? html`<${When} at=${time} />` : t`never`;

/** @param {object[]} actions */
const useIfAllowed = (actions) => useMay('changes', 'system') ? actions : undefined;

/** @param {number} count */
const dropped = (count) => count ? html`<${Badge} is="warn">${num(count)}<//>` : num(0);

/** @param {{url: URL}} props */
export function MQTT({url}) {
	const status = useGet(api, {every: refreshMs});
	const [change, confirm] = useState(/** @type {Change | null} */ (null));
	const show = url.searchParams.get('show') ?? '';
	const Shown = show === 'subscriptions' ? Subscriptions : show === 'retained' ? RetainedMessages : Sessions;

	const tab = (/** @type {string} */ name) => withQuery(page, {show: name});
	const tabs = [[t`Sessions`, tab('')], [t`Subscriptions`, tab('subscriptions')], [t`Retained messages`, tab('retained')]];
	const close = () => confirm(null);

	return html`<${Answer} of=${status}>${(/** @type {Status} */ now) => html`
			<${Totals} status=${now} /><${ImportState} state=${now.import} />
			<${Tabs} label="MQTT" at=${tab(show)} tabs=${tabs} />
			<section class="first"><${Shown} url=${url} confirm=${confirm} /></section>`}<//>
		${change && html`<${ConfirmChange} change=${change} close=${close} />`}`;
}

/** @param {{status: Status}} props */
function Totals({status: {address, sessions, connected, subscriptions, retained, backlog}}) {
	const counts = [
		t`${many(sessions, '1 session', '{} sessions')} (${num(connected)} connected)`,
		many(subscriptions, '1 subscription', '{} subscriptions'),
		many(retained, '1 retained message', '{} retained messages'),
		t`${many(backlog.messages, '1 message in backlogs', '{} messages in backlogs')} (${bytes(backlog.bytes)})`,
	];

	return html`<p>${counts.join(' · ')}</p>
		<p class="soft">${address ? t`MQTT clients connect to ${html`<code>${address}</code>`}.`
			: t`This node is not accepting MQTT connections. Set ${html`<code>mq.mqtt.listen</code>`} to enable the listener.`}</p>
		${backlog.dropped > 0 && html`<p class="note">${many(backlog.dropped, 'Full backlogs have dropped 1 message.', 'Full backlogs have dropped {} messages.')}
			${' '}<a href="${page}?state=dropping">${t`Show the sessions`}</a></p>`}`;
}

/** @param {{state: Import}} props */
function ImportState({state: {done, problem, skipped = []}}) {
	const [skipping, setSkipping] = useState(false);
	const close = () => setSkipping(false);

	return html`${problem ? html`<div class="note bad" role="alert"><p>${t`MQTT clients cannot connect, because the import of their state has failed: ${problem}`}</p>
				<p class="row"><span>${t`Start the nodes that have the stream, or skip it.`}</span>
					<button data-writes onClick=${() => setSkipping(true)}>${t`Skip a stream …`}</button></p></div>`
			: !done && html`<p class="note">${t`The state of MQTT is not imported yet, so these lists may be incomplete.`}</p>`}
		${skipped.length > 0 && html`<p class="soft">${t`Skipped in the import: ${mono(skipped.join(', '))}`}</p>`}
		${skipping && html`<${SkipStream} problem=${problem ?? ''} skipped=${skipped} close=${close} />`}`;
}

/** @param {{problem: string, skipped: string[], close: () => void}} props */
function SkipStream({problem, skipped, close}) {
	const remaining = streams.filter((name) => !skipped.includes(name));
	const [stream, setStream] = useState(remaining.find((name) => problem.includes(name)) ?? '');

	return html`<${Form} danger title=${t`Skip a stream?`} verb=${t`Skip stream`} ready=${stream !== ''} close=${close}
			submit=${() => call('POST', api + '/import/skip', {stream})} done=${t`Stream ${stream} was skipped.`}>
		<p>${t`The rest of the stream is not imported, so clients lose what it holds. The stream itself is kept.`}</p>
		<${Field} name="stream" label=${t`Stream`}><select value=${stream} onChange=${(/** @type {InputEvent} */ e) => setStream(e.target.value)}>
			<option value="" disabled>${t`Select …`}</option>${remaining.map((name) => html`<option>${name}</option>`)}</select><//><//>`;
}

/** @param {{change: Change, close: () => void}} props */
function ConfirmChange({change: {title, verb, effect, names, request, outcome, done}, close}) {
	const apply = () => callEach(names, String, request).then(done);

	return html`<${Confirm} danger title=${title} verb=${verb} ready=${names.length > 0} action=${apply} done=${outcome} close=${close}>
		${names.length > 0 && html`<${Names} names=${names} />`}<p>${effect}</p><//>`;
}

/**
 * Search has the server look through all rows, while the filter of a list covers only those that are loaded.
 * @param {{query: Record<string, string>, labels: Record<string, string>, children?: unknown}} props
 */
function Search({query, labels, children}) {
	const [typed, setTyped] = useState(/** @type {Record<string, string>} */ ({}));
	const submit = (/** @type {Event} */ e) => {
		e.preventDefault();
		setQuery(typed);
		setTyped({});
	};

	return html`<form class="row asks" onSubmit=${submit}>${Object.entries(labels).map(([name, label]) => html`
		<${Field} name=${name} label=${label}><input class="mono" value=${typed[name] ?? query[name]} spellcheck="false"
			onInput=${(/** @type {InputEvent} */ e) => setTyped({...typed, [name]: e.target.value})} /><//>`)}
		${children}<button>${t`Search`}</button></form>`;
}

/** @returns {Columns<Session>} */
const sessionColumns = () => [
	{name: 'client', head: t`Client ID`, value: (s) => s.client_id, cell: (s) => mono(s.client_id)},
	{name: 'state', head: t`State`, value: (s) => s.connected ? t`connected` : t`offline`},
	{name: 'since', head: t`Since`, value: (s) => s.since, cell: (s) => html`<${When} at=${s.since} />`},
	{name: 'user', head: t`User`, value: (s) => s.owner ?? ''},
	{name: 'address', head: t`Address`, value: (s) => s.address ?? '', cell: (s) => mono(s.address)},
	{name: 'subscriptions', head: t`Subscriptions`, value: (s) => s.subscriptions, num: true, cell: (s) => s.subscriptions
		? html`<a href=${withQuery(page, {show: 'subscriptions', client_id: s.client_id})}>${num(s.subscriptions)}</a>` : num(0)},
	{name: 'backlog', head: t`Backlog`, value: (s) => s.backlog.messages, num: true},
	{name: 'dropped', head: t`Dropped`, value: (s) => s.backlog.dropped, num: true, cell: (s) => dropped(s.backlog.dropped)},
];

/** @param {ListProps} props */
function Sessions({url, confirm}) {
	const [opened, open] = useState(/** @type {Session | null} */ (null));
	const query = parametersOf(url, ['search', 'state']), path = withQuery(api + '/sessions', query);

	/** @param {Session[]} sessions @param {() => void} done */
	const disconnect = (sessions, done) => {
		const names = sessions.filter((s) => s.connected).map((s) => s.client_id);
		confirm({
			title: many(names.length, 'Disconnect 1 client?', 'Disconnect {} clients?'), verb: t`Disconnect`, names, done,
			effect: names.length ? t`Wills are published, and persistent sessions are kept. The clients may connect again.` : t`None of the selected clients is connected.`,
			request: (id) => call('POST', api + '/disconnect', {client_id: id}),
			outcome: many(names.length, '1 client was disconnected.', '{} clients were disconnected.'),
		});
	};

	/** @param {Session[]} sessions @param {() => void} done */
	const remove = (sessions, done) => {
		const names = sessions.map((s) => s.client_id), waiting = sessions.reduce((sum, s) => sum + s.backlog.messages, 0);
		confirm({
			title: many(names.length, 'Delete 1 session?', 'Delete {} sessions?'), verb: t`Delete`, names, done,
			effect: t`This deletes their subscriptions and ${many(waiting, '1 message in backlogs', '{} messages in backlogs')}, disconnects the clients and publishes their wills.`,
			request: (id) => call('DELETE', withQuery(api + '/sessions', {client_id: id})),
			outcome: many(names.length, '1 session was deleted.', '{} sessions were deleted.'),
		});
	};

	return html`<${Search} query=${query} labels=${{search: t`Client ID, user or address`}}>
			<${Field} name="state" label=${t`State`}><select value=${query.state} onChange=${(/** @type {InputEvent} */ e) => setQuery({state: e.target.value})}>
				<option value="">${t`all`}</option><option value="connected">${t`connected`}</option><option value="offline">${t`offline`}</option>
				<option value="dropping">${t`has dropped messages`}</option></select><//><//>
		<${List} key=${path} url=${url} path=${path} field="sessions" every=${refreshMs} columns=${sessionColumns()} open=${open}
			idOf=${(/** @type {Session} */ s) => s.client_id} actions=${useIfAllowed([{name: t`Disconnect …`, run: disconnect}, {name: t`Delete …`, danger: true, run: remove}])}
			empty=${query.state === 'dropping' && !query.search ? t`No session has dropped messages. Shared subscriptions count theirs under Subscriptions.`
				: query.search || query.state ? t`No matching sessions.` : t`No sessions. A client gets one when it connects.`} />
		${opened && html`<${SessionDetails} session=${opened} close=${() => open(null)} />`}`;
}

/** @param {{session: Session, close: () => void}} props */
function SessionDetails({session: s, close}) {
	const ends = !s.persistent ? t`with the connection` : s.connected ? t`outlasts the connection` : expiry(s.expires);

	return html`<${Details} title=${s.client_id} close=${close} facts=${[
		[t`State`, s.connected ? t`connected` : t`offline`], [t`Since`, html`<${When} at=${s.since} />`], [t`Expires`, ends],
		[t`MQTT version`, s.protocol], [t`User`, s.owner], [t`Node`, s.node], [t`Address`, s.address], [t`Will topic`, s.will_topic],
		[t`Backlog`, `${num(s.backlog.messages)} (${bytes(s.backlog.bytes)})`], [t`Dropped`, num(s.backlog.dropped)],
	]} />`;
}

/** @param {{title: string, facts: unknown[][], close: () => void, children?: unknown}} props Facts without a value are left out. */
function Details({title, facts, close, children}) {
	return html`<${Dialog} label=${title} close=${close}><h1 class="mono">${title}</h1>
		<dl class="pairs">${facts.filter(([, value]) => value).map(([name, value]) => html`<dt>${name}</dt><dd class="mono">${value}</dd>`)}</dl>
		${children}<p class="row ends"><button onClick=${close}>${t`Close`}</button></p><//>`;
}

/** @param {ListProps} props */
function Subscriptions({url, confirm}) {
	const query = parametersOf(url, ['search', 'client_id']), path = withQuery(api + '/subscriptions', query);
	const nameOf = (/** @type {Subscription} */ s) => `${JSON.stringify(s.client_id)} ${s.filter}`; // both may contain spaces

	/** @type {Columns<Subscription>} */
	const columns = [
		{name: 'filter', head: t`Topic filter`, value: (s) => s.filter, cell: (s) => mono(s.filter)},
		{name: 'client', head: t`Client ID`, value: (s) => s.client_id, cell: (s) => mono(s.client_id)},
		{name: 'options', head: t`Options`, value: (s) => [s.no_local && 'No Local', s.retain_as_published && 'Retain As Published'].filter(Boolean).join(', ')},
		{name: 'qos', head: 'QoS', value: (s) => s.qos, num: true},
		{name: 'backlog', head: t`Shared backlog`, value: (s) => s.shared?.messages ?? 0, num: true, cell: (s) => s.shared ? num(s.shared.messages) : '–'},
		{name: 'dropped', head: t`Dropped`, value: (s) => s.shared?.dropped ?? 0, num: true, cell: (s) => s.shared ? dropped(s.shared.dropped) : '–'},
	];

	/** @param {Subscription[]} rows @param {() => void} done */
	const remove = (rows, done) => confirm({
		title: many(rows.length, 'Delete 1 subscription?', 'Delete {} subscriptions?'), verb: t`Delete`, names: rows.map(nameOf), done,
		effect: t`This disconnects the clients, which may subscribe again. Messages in their backlogs are still delivered.`,
		request: (name) => {
			const {client_id, filter} = /** @type {Subscription} */ (rows.find((s) => nameOf(s) === name));
			return call('DELETE', withQuery(api + '/subscriptions', {client_id, filter}));
		},
		outcome: many(rows.length, '1 subscription was deleted.', '{} subscriptions were deleted.'),
	});

	return html`<${Search} query=${query} labels=${{search: t`Topic filter or client ID`, client_id: t`Exact client ID`}} />
		<${List} key=${path} url=${url} path=${path} field="subscriptions" every=${refreshMs} columns=${columns} idOf=${nameOf}
			actions=${useIfAllowed([{name: t`Delete …`, danger: true, run: remove}])} empty=${query.search || query.client_id ? t`No matching subscriptions.` : t`No subscriptions.`} />`;
}

/** @param {ListProps} props */
function RetainedMessages({url, confirm}) {
	const [opened, open] = useState(/** @type {Retained | null} */ (null));
	const query = parametersOf(url, ['search', 'topics']); // "filter" belongs to the list
	const path = withQuery(api + '/retained', {search: query.search, filter: query.topics});

	/** @type {Columns<Retained>} */
	const columns = [
		{name: 'topic', head: t`Topic`, value: (m) => m.topic, cell: (m) => mono(m.topic)},
		{name: 'content', head: t`Content`, value: contentOf, cell: (m) => html`<span class="mono soft one-line">${contentOf(m)}</span>`},
		{name: 'published', head: t`Published`, value: (m) => m.published, cell: (m) => html`<${When} at=${m.published} />`},
		{name: 'expires', head: t`Expires`, value: (m) => m.expires ?? '', cell: (m) => expiry(m.expires)},
		{name: 'qos', head: 'QoS', value: (m) => m.qos, num: true},
	];

	/** @param {Retained[]} rows @param {() => void} done */
	const remove = (rows, done) => confirm({
		title: many(rows.length, 'Delete 1 retained message?', 'Delete {} retained messages?'), verb: t`Delete`, names: rows.map((m) => m.topic), done,
		effect: t`New subscribers no longer receive them. Current subscribers are not notified.`,
		request: (topic) => call('DELETE', withQuery(api + '/retained', {topic})),
		outcome: many(rows.length, '1 message was deleted.', '{} messages were deleted.'),
	});

	return html`<${Search} query=${query} labels=${{search: t`Text in the topic`, topics: t`Topic filter`}} />
		<${List} key=${path} url=${url} path=${path} field="messages" name="retained" every=${refreshMs} columns=${columns} open=${open}
			idOf=${(/** @type {Retained} */ m) => m.topic} actions=${useIfAllowed([{name: t`Delete …`, danger: true, run: remove}])}
			empty=${query.search || query.topics ? t`No matching retained messages.` : t`No retained messages. Clients create them by publishing with the retain flag.`} />
		${opened && html`<${Details} title=${opened.topic} close=${() => open(null)}
				facts=${Object.entries(opened.headers ?? {}).map(([name, value]) => [name, [value].flat().join(', ')])}>
			<section><h2>${t`Content`}</h2><${Body} message=${opened} /></section><//>`}`;
}
