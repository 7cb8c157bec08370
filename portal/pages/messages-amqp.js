// @ts-check
// What AMQP clients add to topics, queues, bindings and messages, and their connections.
import {html} from '../lib/preact.js';
import {Answer, Badge, Table, When} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {num, t} from '../ui/text.js';

/** @typedef {Record<string, unknown>} FieldTable */
/** @typedef {{type: string, arguments?: FieldTable}} AMQPBinding */
/** @typedef {{topic: string, key?: string, headers?: Record<string, string>, match?: string, amqp?: AMQPBinding}} Binding */
/** @typedef {{durable?: boolean, exclusive?: boolean, auto_delete?: boolean, internal?: boolean, policy_name?: string, operator_policy_name?: string}} Flags */
/** @typedef {{door: string, name: string, address: string, since: string}} Client */

const refreshMs = 5000;
const maxClients = 1000; // that the server lists for one listener

/** @param {Flags} flags */
function badgesOf(flags) {
	const names = [flags.durable && t`durable`, flags.exclusive && t`exclusive`, flags.auto_delete && t`auto-delete`, flags.internal && t`internal`,
		flags.policy_name && t`policy ${flags.policy_name}`, flags.operator_policy_name && t`operator policy ${flags.operator_policy_name}`];
	return names.filter(Boolean).map((name) => html`<${Badge}>${name}<//>`);
}

/** @param {{of: FieldTable}} props Values are shown as JSON, which tells 1 from "1". */
export function Fields({of}) {
	return html`<dl class="pairs">${Object.entries(of).map(([name, value]) => html`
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
		${queue.arguments && html`<${Fields} of=${{...queue.arguments, ...(queue.overflow && {'x-overflow': queue.overflow})}} />`}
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
	if (amqp?.arguments) return html`<span class="mono">${JSON.stringify(amqp.arguments)}</span>`;
	return Object.entries(headers).map((pair) => pair.join(': ')).join(`${match === 'any' ? t` or ` : t` and `}`) || '–';
}

/** @param {{node: string}} props node is empty for the node that serves the portal. */
export function AMQPConnections({node}) {
	const listener = useGet('/v1/mq/amqp' + (node ? '?node=' + encodeURIComponent(node) : ''));

	/** @param {{node: string, address?: string}} status */
	const show = (status) => status.address
		? html`<p class="soft">${t`AMQP clients connect to ${html`<code>${status.address}</code>`}.`}</p><${Clients} node=${status.node} />`
		: html`<p class="soft">${t`This node is not accepting AMQP connections.`}</p>`;
	return html`<section><${Answer} of=${listener}>${show}<//></section>`;
}

/** @param {{node: string}} props */
function Clients({node}) {
	const list = useGet('/v1/system/clients?node=' + encodeURIComponent(node), {every: refreshMs});

	/** @type {[head: unknown, cell: (client: Client) => unknown][]} */
	const columns = [
		[t`User`, (client) => client.name],
		[t`Address`, (client) => html`<span class="mono">${client.address}</span>`],
		[t`Since`, (client) => html`<${When} at=${client.since} />`],
	];

	/** @param {{clients: Client[]}} response */
	const show = ({clients}) => {
		const rows = clients.filter((client) => client.door === 'amqp');
		if (!rows.length) return html`<p class="empty">${t`No connections.`}</p>`;
		return html`<${Table} label=${t`AMQP connections`} rows=${rows} columns=${columns} />
			${rows.length >= maxClients && html`<p class="note">${t`Only the first ${num(rows.length)} are shown.`}</p>`}`;
	};
	return html`<${Answer} of=${list}>${show}<//>`;
}
