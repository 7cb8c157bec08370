// @ts-check
// The replication of JetStream streams, which the quorum of the nodes does not cover.
import {html, useState} from '../lib/preact.js';
import {Dot, Table} from '../ui/parts.js';
import {num, t} from '../ui/text.js';

/** @typedef {{name: string, state: string, wanted: number, replicas: string[], current: string[], may_fail: number, single_consumers?: {name: string, node: string}[]}} Stream */
/** @typedef {{total: number, under_replicated: number, no_leader: number, lost: number, affected: Stream[]}} Summary */

const maxAffected = 100; // the server's limit

/** @param {Stream} stream */
function stateOf(stream) {
	if (stream.state === 'lost') return ['bad', t`messages lost`];
	if (stream.state === 'no_leader') return ['bad', t`no leader`];
	if (stream.state === 'under_replicated') return ['warn', t`under-replicated`];
	const [single] = stream.single_consumers ?? [];
	if (single) return ['warn', t`consumer ${single.name} is stored only on ${single.node}`];
	return ['warn', t`tolerates fewer failures than the cluster`];
}

/** @param {{streams: Summary}} props */
export function Streams({streams}) {
	const columns = [
		[t`Stream`, (/** @type {Stream} */ s) => html`<${Dot} is=${stateOf(s)[0]} /><span class="name">${s.name}</span>`],
		[t`State`, (/** @type {Stream} */ s) => stateOf(s)[1]],
		[t`Current copies`, (/** @type {Stream} */ s) => s.current.join(', ') || '–'],
		[t`Wanted replicas`, (/** @type {Stream} */ s) => num(s.wanted), 'num'],
		[t`Tolerated failures`, (/** @type {Stream} */ s) => num(s.may_fail), 'num'],
	];

	return html`<section><h2>${t`Streams and event logs`}</h2>
		<p>${t`${num(streams.total)} in all: ${num(streams.under_replicated)} under-replicated, ${num(streams.no_leader)} without a leader, ${num(streams.lost)} lost.`}</p>
		${streams.affected.length > 0 && html`<${Table} label=${t`Streams at risk`} rows=${streams.affected} columns=${columns} />`}
		${streams.affected.length === maxAffected && html`<p class="soft">${t`Only the ${maxAffected} streams at the highest risk are listed.`}</p>`}</section>`;
}

/** Offers to force an action on a node, once the server has rejected it for what it would harm. */
export function useForce() {
	const [force, setForce] = useState(false), [isOffered, offer] = useState(false);

	/** @param {(force: boolean) => Promise<unknown>} action */
	const attempt = (action) => action(force).catch((/** @type {{code?: string}} */ error) => {
		if (error.code === 'failed_precondition') offer(true);
		throw error;
	});
	/** @param {string} label */
	const checkbox = (label) => html`<label class="row"><input type="checkbox" checked=${force} onChange=${() => setForce(!force)} />${label}</label>`;
	return {isOffered, attempt, checkbox};
}
