// @ts-check
// The clients of a node, what they hold, and the blocks that stop them.
import {html, useState} from '../lib/preact.js';
import {Answer, Confirm, Table, When} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {num, t} from '../ui/text.js';

/** @typedef {{door: string, name: string, address: string, since: string, connections?: number, waiting?: number}} Client */
/** @typedef {{name?: string, address?: string}} Target */
/** @typedef {Target & {until: string}} Block */
/** @typedef {{target: Target, lift: boolean}} Change */

const refreshMs = 5000;

/** @param {Client} client Clients without a user are blocked by their address, without its port. */
function targetOf(client) {
	if (client.name !== 'anonymous') return {name: client.name};
	const isHTTP = Boolean(client.connections || client.waiting);
	return {address: isHTTP ? client.address : client.address.replace(/:\d+$/, '').replace(/^\[|\]$/g, '')};
}

/** @param {{id: string}} props */
export function Clients({id}) {
	const list = useGet('/v1/system/clients?node=' + encodeURIComponent(id), {every: refreshMs});
	const [change, ask] = useState(/** @type {Change | null} */ (null));

	/** @type {[head: unknown, cell: (client: Client) => unknown, kind?: string][]} */
	const clientColumns = [
		[t`User`, (client) => client.name],
		[t`Listener`, (client) => client.door],
		[t`Address`, (client) => html`<span class="mono">${client.address}</span>`],
		[t`Connections`, (client) => num(client.connections ?? 1), 'num'],
		[t`Waiting requests`, (client) => client.connections ? num(client.waiting ?? 0) : '', 'num'],
		[t`Since`, (client) => html`<${When} at=${client.since} />`],
		['', (client) => html`<button data-writes class="bare" onClick=${() => ask({target: targetOf(client), lift: false})}>${t`Block …`}</button>`],
	];

	/** @type {[head: unknown, cell: (block: Block) => unknown][]} */
	const blockColumns = [
		[t`User`, (block) => block.name],
		[t`Address`, (block) => html`<span class="mono">${block.address}</span>`],
		[t`Until`, (block) => html`<${When} at=${block.until} />`],
		['', ({name, address}) => html`<button data-writes class="bare" onClick=${() => ask({target: {name, address}, lift: true})}>${t`Unblock …`}</button>`],
	];

	/** @param {{clients: Client[], refused: Block[], truncated?: boolean}} response */
	const show = ({clients, refused, truncated}) => html`
		${refused.length > 0 && html`<h2>${t`Blocked clients`}</h2><${Table} label=${t`Blocked clients`} rows=${refused} columns=${blockColumns} />
			<h2>${t`Clients`}</h2>`}
		${clients.length ? html`<${Table} label=${t`Clients`} rows=${clients} columns=${clientColumns} />` : html`<p class="empty">${t`No connections.`}</p>`}
		${truncated && html`<p class="soft">${t`Only the first 1,000 clients of each listener are shown.`}</p>`}`;

	return html`<section><${Answer} of=${list}>${show}<//></section>
		${change && html`<${ConfirmChange} change=${change} close=${() => ask(null)} />`}`;
}

/** @param {{change: Change, close: () => void}} props */
function ConfirmChange({change: {target, lift}, close}) {
	const who = target.name ?? target.address;
	const action = () => call('POST', '/v1/system/clients/refuse', {...target, for: lift ? '0s' : '10m'});

	if (lift) {
		return html`<${Confirm} title=${t`Unblock ${who}?`} verb=${t`Unblock`} close=${close} action=${action} done=${t`${who} is no longer blocked.`}>
			<p>${t`All nodes accept the requests of ${who} again.`}</p><//>`;
	}
	return html`<${Confirm} title=${t`Block ${who}?`} verb=${t`Block`} danger close=${close} action=${action} done=${t`${who} is blocked for 10 minutes.`}>
		<p>${target.name ? t`This blocks the user ${who} at every address and listener.` : t`This blocks every client at the address ${who}.`}</p>
		<p>${t`All nodes end its connections and waiting requests, and reject its requests for 10 minutes. That includes the portal, if you are this client.`}</p><//>`;
}
