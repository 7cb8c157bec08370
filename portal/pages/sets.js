// @ts-check
// The sets of manifests. /portal/sets?set=NAME is one of them. Listing sets is expensive, so these pages reload rarely.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {List} from '../ui/list.js';
import {setLink} from '../ui/managed.js';
import {Answer, Confirm, Table, When} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {callLong} from '../ui/tasks.js';
import {num, t} from '../ui/text.js';

/** @import {ManifestSet, SetItem} from '../ui/managed.js' */

const base = '/portal/sets';
const maxRows = 1000;
const reloadMs = 60_000;

/** @param {string} name */
const setPath = (name) => '/v1/sets?set=' + encodeURIComponent(name);

/** @param {ManifestSet} set */
const lastApplied = ({applied}) => applied ? html`<${When} at=${applied} />` : '–';

/** @param {{url: URL}} props */
export default function Sets({url}) {
	const name = url.searchParams.get('set');
	return name ? html`<${SetPage} key=${name} name=${name} />` : html`<${AllSets} url=${url} />`;
}

/** @param {{url: URL}} props */
function AllSets({url}) {
	/** @type {{name: string, head: unknown, value: (set: ManifestSet) => unknown, cell?: (set: ManifestSet) => unknown, num?: boolean}[]} */
	const columns = [
		{name: 'name', head: t`Name`, value: (set) => set.name, cell: (set) => html`<a class="mono" href=${setLink(set.name)}>${set.name}</a>`},
		{name: 'user', head: t`Last applied by`, value: (set) => set.user ?? '–'},
		{name: 'applied', head: t`Last applied`, value: (set) => set.applied ?? '', cell: lastApplied},
		{name: 'items', head: t`Number of items`, value: (set) => set.items.length, num: true},
	];

	return html`<h1>${t`Manifest sets`}</h1>
		<p class="soft intro">${t`A set records the items that a manifest has applied, so that it can prune them later.`}</p>
		<${List} url=${url} path="/v1/sets" whole every=${reloadMs} field="sets" columns=${columns} open=${(/** @type {ManifestSet} */ set) => go(setLink(set.name))}
			empty=${html`${t`No sets to show. Apply a manifest from the command line:`}<pre class="command mono">nekoq apply -f nekoq.yaml</pre>`} />`;
}

/** @param {{name: string}} props */
function SetPage({name}) {
	const response = useGet(setPath(name), {every: reloadMs});
	const [forgetting, setForgetting] = useState(false);
	const set = /** @type {{sets: ManifestSet[]} | null} */ (response.data)?.sets[0];

	const forget = async () => {
		await callLong('DELETE', setPath(name), undefined);
		go(base, true);
	};

	return html`<p class="up"><a href=${base}>${t`Manifest sets`}</a></p>
		<div class="row"><h1 class="mono name">${name}</h1>
			${set && html`<button data-writes class="danger push" onClick=${() => setForgetting(true)}>${t`Forget …`}</button>`}</div>
		<${Answer} of=${response} none=${() => !set} empty=${t`This set does not exist, or has no item that you may read.`}>
			${() => html`<${Details} set=${set} />`}<//>
		${forgetting && html`<${Confirm} danger title=${t`Forget the set ${name}?`} verb=${t`Forget`} action=${forget}
			done=${t`The set ${name} was forgotten.`} close=${() => setForgetting(false)}>
			<p>${t`Nothing is deleted. The set no longer prunes its items, nor keeps them when another set prunes them.`}</p><//>`}`;
}

/** @param {{set: ManifestSet}} props */
function Details({set}) {
	const states = {
		listed: t`listed`,
		dropped: t`dropped: pruned here, but kept for another set`,
		missing: t`missing: deleted in another way`,
	};
	/** @type {[head: unknown, cell: (item: SetItem) => unknown][]} */
	const columns = [
		[t`Name`, (item) => html`<span class="mono">${item.list}/${item.name}</span>`],
		[t`State`, (item) => states[item.state]],
	];

	return html`<p class="soft lead">${t`The set's next apply undoes changes made by hand.`}</p>
		<dl class="facts"><dt>${t`Last applied by`}</dt><dd>${set.user ?? '–'}</dd>
			<dt>${t`Last applied`}</dt><dd>${lastApplied(set)}</dd>
			${set.source && html`<dt>${t`Source`}</dt><dd class="mono wraps">${set.source}</dd>`}</dl>
		<section><${Table} label=${t`Items of the set`} rows=${set.items.slice(0, maxRows)} columns=${columns} /></section>
		${set.items.length > maxRows && html`<p class="soft">${t`Showing ${num(maxRows)} of ${num(set.items.length)} items. "nekoq sets list" shows all.`}</p>`}`;
}
