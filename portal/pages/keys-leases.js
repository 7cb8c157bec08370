// @ts-check
// The list of leases, with what depends on each.
import {html, useState} from '../lib/preact.js';
import {List} from '../ui/list.js';
import {useMay} from '../ui/login.js';
import {Badge, Confirm} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {First} from './keys-actions.js';
import {endOf, secondsOf} from './keys-lease.js';

/**
 * @typedef {object} Lease
 * @property {string} id
 * @property {string} ttl
 * @property {string} remaining
 * @property {number} key_count
 * @property {string[]} [keys]
 * @property {string[]} [locks]
 * @property {string[]} [elections]
 * @property {string[]} [awaited_locks]
 * @property {string[]} [awaited_elections]
 * @property {'amqp' | 'mqtt' | 'jobs'} [purpose]
 * @property {string} [node]
 */

/** @type {(all?: string[], awaited?: string[]) => string[]} */
const without = (all = [], awaited = []) => all.filter((name) => !awaited.includes(name));

/** @param {Lease} lease */
const heldBy = (lease) => [...without(lease.locks, lease.awaited_locks), ...without(lease.elections, lease.awaited_elections)].join(', ');

/** @param {Lease} lease */
const awaitedBy = (lease) => [...lease.awaited_locks ?? [], ...lease.awaited_elections ?? []].join(', ');

/**
 * serverUseOf describes a lease that the server has granted for its own use, and what revoking it does.
 * @param {Lease} lease
 */
const serverUseOf = ({purpose, node}) => purpose && {
	amqp: {
		label: t`AMQP connections of node ${node}`,
		effect: t`This closes all AMQP connections of node ${node}. Their exclusive queues are deleted, and their unacknowledged messages are delivered again.`,
	},
	mqtt: {
		label: t`MQTT connections of node ${node}`,
		effect: t`This closes all MQTT connections of node ${node}.`,
	},
	jobs: {
		label: t`Job runs of a node or worker`,
		effect: t`The runs that this node or worker is executing count as lost, and it must register again.`,
	},
}[purpose];

const withoutZeros = (/** @type {string} */ duration) => duration.replace(/(?<=[hm])0[ms]/g, ''); // 1h0m0s is 1h

/** @param {{url: URL}} props */
export function Leases({url}) {
	const [revoked, setRevoked] = useState(/** @type {Lease | null} */ (null));
	const mayRevoke = useMay('changes', 'lease');

	/** @type {{name: string, head: unknown, value?: (lease: Lease) => unknown, cell?: (lease: Lease) => unknown, num?: boolean}[]} */
	const columns = [
		{name: 'id', head: t`Lease`, value: (l) => `${l.id} ${serverUseOf(l)?.label ?? ''}`, cell: (l) => html`<${LeaseName} lease=${l} />`},
		{name: 'ttl', head: t`TTL`, value: (l) => withoutZeros(l.ttl)},
		{name: 'end', head: t`Expires`, value: (l) => secondsOf(l.remaining), cell: endOf},
		{name: 'keys', head: t`Keys`, value: (l) => l.key_count, num: true},
		{name: 'holds', head: t`Holds`, value: heldBy},
		{name: 'waits', head: t`Waits for`, value: awaitedBy},
		{name: 'revoke', head: '', cell: (l) => mayRevoke && html`<button data-writes class="bare danger" onClick=${() => setRevoked(l)}>${t`Revoke …`}</button>`},
	];

	return html`<h1>${t`Leases`}</h1>
		<p class="soft">${t`Keys, locks and elections can be attached to a lease. They are removed when it expires.`}
			${' '}${t`The implicit leases of keys with a TTL are not listed.`}</p>
		<${List} url=${url} path="/v1/warehouse/leases?stale=true&detail=true" field="details" name="leases" every=${5000}
			columns=${columns} idOf=${(/** @type {Lease} */ l) => l.id} empty=${t`No leases.`} />
		${revoked && html`<${RevokeLease} lease=${revoked} close=${() => setRevoked(null)} />`}`;
}

/** @param {{lease: Lease}} props */
function LeaseName({lease}) {
	const use = serverUseOf(lease);
	return html`<span class="mono">${lease.id}</span>${use && html`<div class="soft"><${Badge}>${t`server`}<//> ${use.label}</div>`}`;
}

/** @param {{lease: Lease, close: () => void}} props */
function RevokeLease({lease, close}) {
	const use = serverUseOf(lease);
	const held = heldBy(lease);
	const awaited = awaitedBy(lease);
	const revoke = () => call('DELETE', '/v1/warehouse/leases/' + lease.id);

	return html`<${Confirm} danger title=${t`Revoke this lease?`} verb=${t`Revoke`} word=${use && 'revoke'} action=${revoke}
		done=${t`Lease ${lease.id} was revoked.`} close=${close}>
		<p class="mono soft name">${lease.id}</p>
		${use && html`<p class="note warn">${t`The server uses this lease.`} ${use.effect}</p>`}
		${held && html`<p>${t`These will be released: ${held}.`} ${t`The holder may still be working.`}</p>`}
		${awaited && html`<p>${t`It stops waiting for: ${awaited}.`}</p>`}
		${lease.key_count === 0 ? html`<p>${t`No keys are attached to it.`}</p>`
			: html`<p>${many(lease.key_count, '1 attached key will be deleted:', '{} attached keys will be deleted:')}</p>
				<${First} keys=${lease.keys} count=${lease.key_count} />`}<//>`;
}
