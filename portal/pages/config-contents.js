// Two contents of one value side by side: releases, the draft, gray releases. An older release can be brought back from here.
import {html, useState} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Sides} from '../ui/diff.js';
import {Answer} from '../ui/parts.js';
import {Review} from '../ui/review.js';
import {call, useCheck, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {api, contentName, itemPath, nameOf} from './config-data.js';
import {useForce} from './config-force.js';
import {StayBehind} from './config-publish.js';

export default function CompareContents({at, item, left, right, reload}) {
	const past = useGet(`${itemPath(at)}/history?limit=100`).data?.releases ?? [], [asking, ask] = useState(false);
	const pathTo = (which) => which === 'nothing' ? '' : `${itemPath(at)}?which=${encodeURIComponent(which)}`;
	const old = useGet(pathTo(left)), now = useGet(pathTo(right));
	const both = {
		data: old.data && (now.data || right === 'nothing'), error: old.error ?? now.error,
		reload: () => { old.reload(); now.reload(); },
	};

	const choices = choicesOf(item, past);
	const pick = (label, value, name) => html`<select aria-label=${label} value=${value} onChange=${(e) => setQuery({[name]: e.target.value})}>
		${[...new Set([value, ...choices])].map((which) => html`<option value=${which}>${contentName(which, item)}</option>`)}</select>`;
	return html`<div class="row tools">
			<button class="bare" onClick=${() => setQuery({left: '', right: ''}, false)}>${t`← Back to the editor`}</button>
			${/^\d+$/.test(left) && html`<button data-writes class="push" onClick=${() => ask(true)} disabled=${item.read_only}>
				${t`Roll back to release ${left} …`}</button>`}</div>
		<${Answer} of=${both}>${() => html`<${Sides} from=${old.data.content} to=${now.data?.content ?? ''} always
			left=${pick(t`Left`, left, 'left')} right=${pick(t`Right`, right, 'right')} />`}<//>
		${asking && old.data && html`<${BringBack} ...${{at, item, reload}} number=${left} text=${old.data.content} close=${() => ask(false)} />`}`;
}

// choicesOf names all contents that an item has.
const choicesOf = (item, past) => [
	...['release', 'draft', 'scheduled'].filter((which) => item[which]),
	...(item.gray ?? []).map((g) => 'gray:' + g.name),
	...past.filter((r) => r.by !== 'delete' && r.number !== item.release?.number).map((r) => String(r.number)),
];

// BringBack publishes an older release once more, after it has shown what would change and whether it still fits the schema.
function BringBack({at, item, number, text, reload, close}) {
	const isLive = item.release && !item.deleted, live = useGet(isLive ? `${itemPath(at)}?which=release` : '', {of: `config:${at.group}@${at.area}`});
	const check = useCheck(`${api}/validate`, {...at, which: number});
	const forcing = useForce(check?.breaks_dependant);
	if (isLive && !live.data) return null;

	const seen = {revision: item.deleted ? 0 : live.data?.revision ?? item.revision};
	const action = async ({revision}) => {
		await forcing.attempt((force) => call('POST', `${itemPath(at)}/rollback?if_revision=${revision}`, {number: Number(number), force}));
		setQuery({left: '', right: ''});
		reload();
	};
	const sides = {
		from: live.data?.content ?? '', left: isLive ? t`Current: release ${item.release.number}` : t`Current: none`,
		to: text, right: t`After rollback: release ${number}`,
	};
	return html`<${Review} title=${t`Roll back to release ${number}?`} about=${html`<span class="mono">${nameOf(at)}</span>`} sides=${sides} of=${seen}
		verb=${t`Roll back`} blocked=${check?.breaks_dependant ? forcing.blocked : check?.valid === false} action=${action} close=${close}><${StayBehind} gray=${item.gray} />
		${check?.error && html`<div class="note bad">${check.error}</div>`}
		${forcing.option}<//>`;
}
