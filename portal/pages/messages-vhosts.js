// @ts-check
// Virtual hosts. The address selects one: by ?vhost= on a list, and by the stored name on the page of a topic or queue.
import {html, useState} from '../lib/preact.js';
import {go, segmentOf} from '../ui/address.js';
import {useEdit} from '../ui/edit.js';
import {numberOf} from '../ui/field-errors.js';
import {List} from '../ui/list.js';
import {useMay} from '../ui/login.js';
import {Managed} from '../ui/managed.js';
import {Badge, Confirm, Form, NameField} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {bytes, many, num, t} from '../ui/text.js';
import {SpecFields} from './messages-fields.js';

/** @typedef {{max_bytes?: number, max_queues?: number, max_connections?: number}} Limits */
/** @typedef {{bytes: number, queues: number, connections: number, incomplete?: boolean}} Usage */
/** @typedef {Limits & {name: string, description?: string, tags?: string[], default_queue_type?: string, revision?: number, deleting?: boolean, usage?: Usage}} VirtualHost */
/** @typedef {Event & {target: HTMLInputElement}} InputEvent */

const MiB = 1024 * 1024;
const noLimit = -1;
const storedPrefix = /^amq\.vhost\/([^/]*)\//;

export function selectedHost() {
	const escaped = storedPrefix.exec(decodeURIComponent(location.pathname.split('/')[4] ?? ''))?.[1];
	return escaped?.replace(/%2F|%25/g, decodeURIComponent) || new URLSearchParams(location.search).get('vhost') || '/';
}

/**
 * inHost limits a list of the API or the portal to a virtual host.
 * @param {string} path
 */
export const inHost = (path, host = selectedHost()) => host === '/' ? path : `${path}${path.includes('?') ? '&' : '?'}vhost=${encodeURIComponent(host)}`;

/** @param {string} name */
export const storedName = (name, host = selectedHost()) => host === '/' ? name : `amq.vhost/${host.replace(/[/%]/g, encodeURIComponent)}/${name}`;

/** @param {string} stored */
export const localName = (stored) => stored.replace(storedPrefix, '');

/**
 * shownName is what a dialog calls a topic or queue of the selected virtual host.
 * @param {string} stored
 */
export const shownName = (stored) => selectedHost() === '/' ? stored : `${t`${localName(stored)} in virtual host ${selectedHost()}`}`;

/**
 * resourceOf is what a rule calls a topic or queue.
 * @param {'topic' | 'queue'} kind
 * @param {string} stored
 */
export function resourceOf(kind, stored) {
	const host = storedPrefix.exec(stored)?.[1];
	return host ? `vhost/${host}/${kind}/${localName(stored)}` : `${kind}/${stored}`;
}

export const HostCrumb = () => selectedHost() !== '/' && html` / <span class="mono">${selectedHost()}</span>`;

export function HostSelector() {
	const list = /** @type {{data: {vhosts: VirtualHost[]} | null}} */ (useGet('/v1/mq/vhosts?limit=1000', {of: 'messages'}));
	const hosts = list.data?.vhosts ?? [];
	const names = [...new Set([...hosts.map((host) => host.name), selectedHost()])];
	return names.length > 1 && html`<select class="mono" aria-label=${t`Virtual host`} value=${selectedHost()}
		onChange=${(/** @type {InputEvent} */ e) => go(inHost(location.pathname, e.target.value))}>
		${names.map((name) => html`<option value=${name}>${name}</option>`)}</select>`;
}

/** @param {{url: URL}} props */
export function VirtualHosts({url}) {
	const [dialog, setDialog] = useState(/** @type {unknown} */ (null));
	const close = () => setDialog(null);
	const mayChange = useMay('changes', 'vhost');

	/** @type {{name: string, head: unknown, value: (host: VirtualHost) => string | number, cell?: (host: VirtualHost) => unknown}[]} */
	const columns = [
		{name: 'name', head: t`Virtual host`, value: (host) => host.name,
			cell: (host) => html`<a class="mono" href=${inHost('/portal/messages', host.name)}>${host.name}</a> <${Managed} list="virtual_hosts" item=${host} />
				${host.deleting && html` <${Badge} is="warn">${t`being deleted`}<//>`}`},
		{name: 'bytes', head: t`Size`, value: (host) => host.usage?.bytes ?? 0, cell: (host) => ofLimit(bytes, host.usage?.bytes, host.max_bytes)},
		{name: 'queues', head: t`Queues`, value: (host) => host.usage?.queues ?? 0, cell: (host) => ofLimit(num, host.usage?.queues, host.max_queues)},
		{name: 'connections', head: t`Connections`, value: (host) => host.usage?.connections ?? 0,
			cell: (host) => ofLimit(num, host.usage?.connections, host.max_connections) + (host.usage?.incomplete ? ` (${t`a node did not respond`})` : '')},
		{name: 'type', head: t`Default queue type`, value: (host) => host.default_queue_type ?? 'classic'},
		{name: 'description', head: t`Description`, value: (host) => host.description ?? ''},
		{name: 'actions', head: t`Actions`, value: () => '', cell: (host) => mayChange && html`
			<button data-writes class="bare" onClick=${() => setDialog(html`<${EditHost} host=${host} close=${close} />`)}>${t`Edit …`}</button>
			${host.name !== '/' && html`
				<button data-writes class="bare" onClick=${() => setDialog(html`<${DeleteHost} host=${host} close=${close} />`)}>${t`Delete …`}</button>`}`},
	];
	return html`<p class="row"><span class="soft">${t`Each virtual host has its own topics, queues, policies and permissions.`}</span>
			${mayChange && html`<button class="push" onClick=${() => setDialog(html`<${NewHost} close=${close} />`)}>${t`New virtual host …`}</button>`}</p>
		<${List} url=${url} path="/v1/mq/vhosts?usage=true" field="vhosts" of="messages" every=${5000} columns=${columns}
			idOf=${(/** @type {VirtualHost} */ host) => host.name} empty=${t`You may not open any virtual host.`} />
		${dialog}`;
}

/**
 * ofLimit returns "412 / 1,000", or only the usage if there is no limit.
 * @param {(n: number) => string} format
 * @param {number | undefined} used
 * @param {number | undefined} limit
 */
const ofLimit = (format, used, limit) => limit === undefined ? format(used ?? 0) : `${format(used ?? 0)} / ${format(limit)}`;

/**
 * limitOf converts what was typed, in the given unit. An empty field removes the limit.
 * @param {string} [text]
 */
function limitOf(text = '', unit = 1) {
	if (text.trim() === '') return noLimit;
	const value = numberOf(text);
	return typeof value === 'number' && unit > 1 ? Math.ceil(value * unit) : value;
}

/** @returns {import('./messages-fields.js').SpecField[]} */
const hostFields = () => [
	{name: 'max_bytes', label: t`Maximum size in MiB`, usual: t`no limit`,
		hint: t`Messages and dead letters. A full virtual host rejects publishes. 0 means no limit.`},
	{name: 'max_queues', label: t`Maximum queues`, usual: t`no limit`, hint: t`0 allows none.`},
	{name: 'max_connections', label: t`Maximum connections on each node`, usual: t`no limit`, hint: t`0 allows none.`},
	{name: 'default_queue_type', label: t`Default queue type`, options: {classic: 'classic', quorum: 'quorum'}},
	{name: 'description', label: t`Description`, prose: true},
];

/** @param {{host: VirtualHost, close: () => void}} props */
function EditHost({host: opened, close}) {
	// Whoever may only administer a virtual host can list it, but not get it.
	const list = /** @type {{data: {vhosts: VirtualHost[]} | null}} */ (useGet('/v1/mq/vhosts?limit=1000', {of: 'messages'}));
	const host = list.data?.vhosts.find(({name}) => name === opened.name) ?? opened;

	const {description, tags, default_queue_type} = host;
	const limits = {
		max_bytes: host.max_bytes === undefined ? undefined : String(host.max_bytes / MiB),
		max_queues: host.max_queues?.toString(),
		max_connections: host.max_connections?.toString(),
	};
	const edit = useEdit({value: {description, tags, default_queue_type, ...limits}, revision: host.revision ?? 0});

	const save = () => call('PUT', `/v1/mq/vhosts/${segmentOf(host.name)}?if_revision=${edit.revision}`, {
		...edit.value,
		max_bytes: limitOf(edit.value.max_bytes, MiB),
		max_queues: limitOf(edit.value.max_queues),
		max_connections: limitOf(edit.value.max_connections),
	});

	return html`<${Form} title=${t`Virtual host ${host.name}`} verb=${t`Save`} done=${t`The settings were saved.`} edit=${edit} close=${close} submit=${save}>
		<${Managed} list="virtual_hosts" item=${host} explain />
		<${SpecFields} fields=${hostFields()} spec=${edit.value} set=${edit.set} /><//>`;
}

/** @param {{close: () => void}} props */
function NewHost({close}) {
	const [name, setName] = useState('');
	return html`<${Form} title=${t`New virtual host`} creates verb=${t`Create`} done=${t`Virtual host ${name} was created.`} ready=${name} close=${close}
		submit=${() => call('PUT', `/v1/mq/vhosts/${segmentOf(name)}?if_revision=0`, {})}>
		<${NameField} name="vhost virtual_host name"><input class="mono" value=${name} spellcheck="false" autofocus onInput=${(/** @type {InputEvent} */ e) => setName(e.target.value)} /><//><//>`;
}

/** @param {{host: VirtualHost, close: () => void}} props */
function DeleteHost({host, close}) {
	const remove = async () => {
		const done = await call('DELETE', `/v1/mq/vhosts/${segmentOf(host.name)}?if_revision=${host.revision}`);
		go('/portal/messages/vhosts', true);
		return done;
	};
	return html`<${Confirm} danger title=${t`Delete virtual host ${host.name}?`} verb=${t`Delete`} word=${host.name} close=${close} action=${remove}
			done=${t`Virtual host ${host.name} was deleted.`}>
		<p>${t`This closes its connections, and deletes its topics, queues, messages and policies.`}
			${' '}${host.usage && t`It has ${many(host.usage.queues, '1 queue', '{} queues')} with ${bytes(host.usage.bytes)}.`}</p><//>`;
}
