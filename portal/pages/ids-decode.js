// What an id says of itself: its time, and who made it.
import {html} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Answer, Field} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {moment, t, translate} from '../ui/text.js';

export function Decode({url, generator}) {
	const id = url.searchParams.get('id') ?? '', from = generator ?? url.searchParams.get('of') ?? '';
	const generators = useGet(generator ? '' : '/v1/numgen/generators?stale=true&limit=1000', {of: 'generators'}).data?.generators ?? [];
	const path = id && from && `/v1/numgen/generators/${encodeURIComponent(from)}/decode/${encodeURIComponent(id)}`;

	return html`<section class="decode">
		${!generator && html`<${Field} name="generator" label=${t`Generator`}>
			<select value=${from} onChange=${(e) => setQuery({of: e.target.value})}>
				<option value="">${t`Select …`}</option>${generators.map((g) => html`<option>${g.name}</option>`)}</select><//>`}
		<${Field} name="id" label=${t`ID`}><input class="mono" value=${id} autocomplete="off" spellcheck="false"
			onInput=${(e) => setQuery({id: e.target.value.trim()})} /><//>
		${path && html`<${Decoded} path=${path} />`}</section>`;
}

// server says: year, month, day, number, unix_ms, counter, worker, random, ms, element, sequence
const Decoded = ({path}) => html`<${Answer} of=${useGet(path)}>${(d) => html`<dl class="facts">
	${d.time && html`<dt>${t`Created`}</dt><dd>${moment(d.time)} <span class="soft mono">${d.time}</span></dd>`}
	${d.parts.map((part) => html`<dt>${translate(part.name)}</dt><dd class="mono">${part.value}</dd>`)}</dl>`}<//>`;
