// @ts-check
// What uses the disk of a node.
import {html} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {Answer, Table} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {bytes, t} from '../ui/text.js';

/** @typedef {{kind: string, name?: string, bytes: number}} Item */
/** @typedef {{total_bytes: number, free_bytes: number, items: Item[]}} Usage */

/** @param {{id: string}} props */
export function Disk({id}) {
	const usage = useGet(`/v1/system/disk?node=${id}`, {every: 10_000});
	return html`<section><${Answer} of=${usage}>${(/** @type {Usage} */ disk) => html`
		<p>${t`${bytes(disk.free_bytes)} of ${bytes(disk.total_bytes)} are free.`}</p>
		<${Table} label=${t`Disk`} rows=${disk.items} columns=${[
			[t`Used by`, describe],
			[t`Size`, (/** @type {Item} */ item) => bytes(item.bytes), 'num'],
		]} />`}<//></section>`;
}

/** @param {Item} item */
function describe({kind, name}) {
	if (!name) return unnamedLabels()[kind] ?? kind;

	const link = (/** @type {string} */ list) => html`<a class="mono" href="/portal/messages/${list}/${segmentOf(name)}">${name}</a>`;
	switch (kind) {
		case 'queue': return html`${t`Queue`} ${link('queues')}`;
		case 'topic': return html`${t`Topic`} ${link('topics')}`;
		case 'event_log': return html`${t`Event log`} ${link('topics')}`;
		default: return html`${t`Stream`} <span class="mono">${name}</span>`;
	}
}

/** @returns {Record<string, unknown>} */
const unnamedLabels = () => ({
	queue: t`Other queues`, topic: t`Other topics`, event_log: t`Other event logs`, stream: t`Other streams`,
	keys: t`Keys and their history`, traces: t`Traces and logs`, packages: t`Packages`, raft_log: t`Raft log`,
	free_pages: t`Free pages of the state file`, other: t`Other data of NekoQ`, outside: t`Files outside NekoQ`,
});
