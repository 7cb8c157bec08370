// Two contents of one value side by side: releases, the draft, gray releases. An older release can be brought back from here.
import {html, useState} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Sides} from '../ui/diff.js';
import {Answer} from '../ui/parts.js';
import {Review} from '../ui/review.js';
import {call, useCheck, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {api, contentName, itemPath, nameOf} from './config-data.js';
import {HoldsSchedule, StayBehind} from './config-effects.js';
import {useForce} from './config-force.js';
import {NotLoaded, useComparison} from './config-stored.js';

export default function CompareContents({at, item, left, right, reload}) {
	const past = useGet(`${itemPath(at)}/history?limit=100`, {of: `config:${at.group}@${at.area}`}).data?.releases ?? [];
	const both = useComparison(item, left, right), [asking, ask] = useState(false);

	const choices = choicesOf(item, past);
	const pick = (label, value, name) => html`<select aria-label=${label} value=${value} onChange=${(e) => setQuery({[name]: e.target.value})}>
		${[...new Set([value, ...choices])].map((which) => html`<option value=${which}>${contentName(which, item)}</option>`)}</select>`;
	return html`<div class="row tools">
			<button class="bare" onClick=${() => setQuery({left: '', right: ''}, false)}>${t`← Back to the editor`}</button>
			${/^\d+$/.test(left) && html`<button data-writes class="push" onClick=${() => ask(true)} disabled=${item.read_only}>
				${t`Roll back to release ${left} …`}</button>`}</div>
		<${Answer} of=${both}>${({from, to}) => html`<${Sides} from=${from} to=${to} always
			left=${pick(t`Left`, left, 'left')} right=${pick(t`Right`, right, 'right')} />`}<//>
		${asking && html`<${BringBack} ...${{at, item, reload}} number=${left} close=${() => ask(false)} />`}`;
}

// choicesOf names all contents that an item has.
const choicesOf = (item, past) => [
	...['release', 'draft', 'scheduled'].filter((which) => item[which]),
	...(item.gray ?? []).map((g) => 'gray:' + g.name),
	...past.filter((r) => r.by !== 'delete' && r.number !== item.release?.number).map((r) => String(r.number)),
];

// BringBack publishes an older release once more, after it has shown what would change and whether it still fits the schema.
function BringBack({at, item, number, reload, close}) {
	const isLive = item.release && !item.deleted, both = useComparison(item, isLive ? 'release' : 'nothing', number);
	const check = useCheck(`${api}/validate`, {...at, which: number});
	const forcing = useForce(check?.breaks_dependant), title = t`Roll back to release ${number}?`;
	if (!both.data) return html`<${NotLoaded} title=${title} of=${both} close=${close} />`;

	const seen = {revision: item.deleted ? 0 : both.data.revision};
	const action = async ({revision}) => {
		const response = await forcing.attempt((force) => call('POST', `${itemPath(at)}/rollback?if_revision=${revision}`, {number: Number(number), force}));
		setQuery({left: '', right: ''});
		reload();
		return response;
	};
	const sides = {
		from: both.data.from, left: isLive ? t`Current: release ${item.release.number}` : t`Current: none`,
		to: both.data.to, right: t`After rollback: release ${number}`,
	};
	return html`<${Review} title=${title} about=${html`<span class="mono">${nameOf(at)}</span>`} sides=${sides} of=${seen}
		verb=${t`Roll back`} done=${t`${nameOf(at)} was rolled back to release ${number}.`} action=${action} close=${close}
		blocked=${check?.breaks_dependant ? forcing.blocked : check?.valid === false}>
		<${StayBehind} gray=${item.gray} /><${HoldsSchedule} item=${item} />
		${check?.error && html`<div class="note bad">${check.error}</div>`}
		${forcing.option}<//>`;
}
