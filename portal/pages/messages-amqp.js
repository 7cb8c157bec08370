// @ts-check
// What AMQP clients add to topics, queues, bindings and messages, and their connections.
import {html, useState} from '../lib/preact.js';
import {exact} from '../ui/digits.js';
import {callEach, Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {useMay} from '../ui/login.js';
import {Answer, Badge, Confirm, When} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {many, t} from '../ui/text.js';

/** @typedef {Record<string, unknown>} FieldTable */
/** @typedef {{type: string, arguments?: FieldTable}} AMQPBinding */
/** @typedef {{topic: string, key?: string, headers?: Record<string, string>, match?: string, amqp?: AMQPBinding}} Binding */
/** @typedef {{durable?: boolean, exclusive?: boolean, auto_delete?: boolean, internal?: boolean, policy_name?: string, operator_policy_name?: string}} Flags */
/** @typedef {{node: string, door: string, name: string, address: string, since: string, connection_name?: string, vhost?: string}} Client */

const refreshMs = 5000;

/** @param {Flags} flags */
function badgesOf(flags) {
	const names = [flags.durable && t`durable`, flags.exclusive && t`exclusive`, flags.auto_delete && t`auto-delete`, flags.internal && t`internal`,
		flags.policy_name && t`policy ${flags.policy_name}`, flags.operator_policy_name && t`operator policy ${flags.operator_policy_name}`];
	return names.filter(Boolean).map((name) => html`<${Badge}>${name}<//>`);
}

/** @param {{of: FieldTable}} props Values are shown as JSON, which tells 1 from "1". */
export function Fields({of}) {
	return html`<dl class="pairs">${Object.entries(exact(of)).map(([name, value]) => html`
		<dt class="mono">${name}</dt><dd class="mono">${JSON.stringify(value)}</dd>`)}</dl>`;
}

/** @param {{exchange: Flags & {type: string}, alternate?: string}} props */
export function Exchange({exchange, alternate}) {
	return html`<p class="row"><span>${t`AMQP exchange of type ${exchange.type}`}</span>${badgesOf(exchange)}</p>
		${alternate && html`<${Fields} of=${{'alternate-exchange': alternate}} />`}`;
}

/** @param {{queue: Flags & {arguments?: FieldTable, settings?: FieldTable, policy?: FieldTable, overflow?: string}}} props */
export function Declaration({queue}) {
	return html`<p class="row"><span>${t`Declared over AMQP`}</span>${badgesOf(queue)}</p>
		${queue.arguments && html`<${Fields} of=${{...exact(queue.arguments), ...(queue.overflow && {'x-overflow': queue.overflow})}} />`}
		${queue.settings && html`<p class="soft">${t`Set on this queue`}</p><${Fields} of=${queue.settings} />`}
		${queue.policy && html`<p class="soft">${t`Set by policies`}</p><${Fields} of=${queue.policy} />`}`;
}

/** @param {Binding} binding */
export function bindingKey({key, amqp}) {
	const matchesAll = amqp ? ['fanout', 'headers'].includes(amqp.type) : !key;
	if (matchesAll) return t`all`;
	return key ? html`<span class="mono">${key}</span>` : t`(empty)`;
}

/** @param {Binding} binding */
export function bindingHeaders({headers = {}, match, amqp}) {
	if (amqp?.arguments) return html`<span class="mono">${JSON.stringify(exact(amqp.arguments))}</span>`;
	return Object.entries(headers).map((pair) => pair.join(': ')).join(`${match === 'any' ? t` or ` : t` and `}`) || '–';
}

/** @param {{url: URL, listener: object}} props listener is the useGet of a node's AMQP listener. */
export function AMQPConnections({url, listener}) {
	/** @param {{node: string, address?: string}} status */
	const show = (status) => status.address
		? html`<p class="soft">${t`AMQP clients connect to ${html`<code>${status.address}</code>`}.`}</p><${Clients} key=${status.node} url=${url} node=${status.node} />`
		: html`<p class="soft">${t`This node is not accepting AMQP connections.`}</p>`;
	return html`<section><${Answer} of=${listener}>${show}<//></section>`;
}

/** @param {{url: URL, node: string}} props */
function Clients({url, node}) {
	const [closing, setClosing] = useState(/** @type {Client[] | null} */ (null));
	const actions = useMay('changes', 'system') ? [{name: t`Close …`, danger: true, run: setClosing}] : undefined;

	/** @type {{name: string, head: unknown, value: (client: Client) => string, cell?: (client: Client) => unknown}[]} */
	const columns = [
		{name: 'name', head: t`Connection name`, value: (client) => client.connection_name ?? '', cell: (client) => client.connection_name ?? t`(unnamed)`},
		{name: 'vhost', head: t`Virtual host`, value: (client) => client.vhost ?? '', cell: (client) => html`<span class="mono">${client.vhost ?? '–'}</span>`},
		{name: 'user', head: t`User`, value: (client) => client.name},
		{name: 'address', head: t`Address`, value: (client) => client.address, cell: (client) => html`<span class="mono">${client.address}</span>`},
		{name: 'since', head: t`Since`, value: (client) => client.since, cell: (client) => html`<${When} at=${client.since} />`},
	];

	return html`<${List} url=${url} path=${'/v1/system/clients?all=true&node=' + encodeURIComponent(node)} whole field="clients" every=${refreshMs}
			keep=${(/** @type {Client} */ client) => client.door === 'amqp'} idOf=${(/** @type {Client} */ client) => client.address}
			columns=${columns} actions=${actions} empty=${t`No connections.`} />
		${closing && html`<${CloseConnections} clients=${closing} close=${() => setClosing(null)} />`}`;
}

/** @param {{clients: Client[], close: () => void}} props */
function CloseConnections({clients, close}) {
	const nameOf = (/** @type {Client} */ client) => `${client.connection_name ?? t`(unnamed)`} (${client.name}, ${client.address})`;

	/** @param {Client} client */
	const closeOne = async ({node, name, address}) => {
		const closed = await call('POST', '/v1/system/clients/redirect', {node, name, address});
		if (closed.clients === 0) throw {detail: t`This connection had already ended.`};
	};

	return html`<${Confirm} danger title=${many(clients.length, 'Close 1 connection?', 'Close {} connections?')} verb=${t`Close connections`} close=${close}
			action=${() => callEach(clients, nameOf, closeOne)} done=${many(clients.length, '1 connection was closed.', '{} connections were closed.')}>
		<${Names} names=${clients.map(nameOf)} />
		<p>${t`Their unacknowledged messages return to the queues. Their exclusive queues are deleted, and so are auto-delete queues that have no other consumer. The clients may connect again.`}</p><//>`;
}
