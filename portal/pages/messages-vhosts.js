// @ts-check
// Virtual hosts. The address selects one: by ?vhost= on a list, and by the stored name on the page of a topic or queue.
import {html, useState} from '../lib/preact.js';
import {go, segmentOf} from '../ui/address.js';
import {numberOf} from '../ui/field-errors.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Confirm, Field, Form, NameField} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {bytes, num, t} from '../ui/text.js';

/** @typedef {{max_bytes?: number, max_queues?: number, max_connections?: number}} Limits */
/** @typedef {{bytes: number, queues: number, connections: number}} Usage */
/** @typedef {Limits & {name: string, description?: string, tags?: string[], default_queue_type?: string, revision?: number, usage?: Usage}} VirtualHost */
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

	/** @type {{name: string, head: unknown, value: (host: VirtualHost) => string | number, cell?: (host: VirtualHost) => unknown}[]} */
	const columns = [
		{name: 'name', head: t`Virtual host`, value: (host) => host.name,
			cell: (host) => html`<a class="mono" href=${inHost('/portal/messages', host.name)}>${host.name}</a> <${Managed} list="virtual_hosts" item=${host} />`},
		{name: 'bytes', head: t`Size`, value: (host) => host.usage?.bytes ?? 0, cell: (host) => ofLimit(bytes, host.usage?.bytes, host.max_bytes)},
		{name: 'queues', head: t`Queues`, value: (host) => host.usage?.queues ?? 0, cell: (host) => ofLimit(num, host.usage?.queues, host.max_queues)},
		{name: 'connections', head: t`Connections`, value: (host) => host.usage?.connections ?? 0,
			cell: (host) => ofLimit(num, host.usage?.connections, host.max_connections)},
		{name: 'type', head: t`Default queue type`, value: (host) => host.default_queue_type ?? 'classic'},
		{name: 'description', head: t`Description`, value: (host) => host.description ?? ''},
		{name: 'actions', head: t`Actions`, value: () => '', cell: (host) => html`
			<button data-writes class="bare" onClick=${() => setDialog(html`<${HostLimits} host=${host} close=${close} />`)}>${t`Limits …`}</button>
			${host.name !== '/' && html`
				<button data-writes class="bare" onClick=${() => setDialog(html`<${DeleteHost} host=${host} close=${close} />`)}>${t`Delete …`}</button>`}`},
	];
	return html`<p class="row"><span class="soft">${t`Each virtual host has its own topics, queues, policies and permissions.`}</span>
			<button data-writes class="push" onClick=${() => setDialog(html`<${NewHost} close=${close} />`)}>${t`New virtual host …`}</button></p>
		<${List} url=${url} path="/v1/mq/vhosts?usage=true" field="vhosts" of="messages" every=${5000} columns=${columns}
			idOf=${(/** @type {VirtualHost} */ host) => host.name} />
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
 * @param {string} text
 */
function limitOf(text, unit = 1) {
	if (text.trim() === '') return noLimit;
	const value = numberOf(text);
	return typeof value === 'number' && unit > 1 ? Math.ceil(value * unit) : value;
}

/** @param {{host: VirtualHost, close: () => void}} props */
function HostLimits({host, close}) {
	const [size, setSize] = useState(host.max_bytes === undefined ? '' : String(host.max_bytes / MiB));
	const [queues, setQueues] = useState(String(host.max_queues ?? ''));
	const [connections, setConnections] = useState(String(host.max_connections ?? ''));
	const save = () => call('PUT', `/v1/mq/vhosts/${segmentOf(host.name)}?if_revision=${host.revision ?? 0}`, {
		description: host.description, tags: host.tags, default_queue_type: host.default_queue_type,
		max_bytes: limitOf(size, MiB), max_queues: limitOf(queues), max_connections: limitOf(connections),
	});

	const input = (/** @type {string} */ value, /** @type {(text: string) => void} */ set) => html`
		<input inputmode="decimal" placeholder=${t`no limit`} value=${value} onInput=${(/** @type {InputEvent} */ e) => set(e.target.value)} />`;
	return html`<${Form} title=${t`Limits of virtual host ${host.name}`} verb=${t`Save`} close=${close} submit=${save}>
		<${Managed} list="virtual_hosts" item=${host} explain />
		<${Field} name="max_bytes" label=${t`Maximum size in MiB`} hint=${t`Messages and dead letters. A full virtual host rejects publishes.`}>${input(size, setSize)}<//>
		<${Field} name="max_queues" label=${t`Maximum queues`} hint=${t`0 allows none.`}>${input(queues, setQueues)}<//>
		<${Field} name="max_connections" label=${t`Maximum connections on each node`} hint=${t`0 allows none.`}>${input(connections, setConnections)}<//><//>`;
}

/** @param {{close: () => void}} props */
function NewHost({close}) {
	const [name, setName] = useState('');
	return html`<${Form} title=${t`New virtual host`} creates verb=${t`Create`} ready=${name} close=${close}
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
	return html`<${Confirm} danger title=${t`Delete virtual host ${host.name}?`} verb=${t`Delete`} word=${host.name} close=${close} action=${remove}>
		<p>${t`This closes its connections, and deletes its topics, queues, messages and policies.`}</p><//>`;
}
