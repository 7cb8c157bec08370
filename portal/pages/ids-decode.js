// What an id says of itself: its time, and who made it.
import {html, useEffect} from '../lib/preact.js';
import {segmentOf, setQuery} from '../ui/address.js';
import {Answer, Field, Problem} from '../ui/parts.js';
import {useRows} from '../ui/rows.js';
import {useGet} from '../ui/server.js';
import {moment, t, translate} from '../ui/text.js';

export function Decode({url}) {
	const id = url.searchParams.get('id') ?? '', from = url.searchParams.get('of') ?? '';
	const generators = useRows({path: '/v1/numgen/generators?stale=true', field: 'generators', of: 'generators', keep: () => true});
	useEffect(() => { if (generators.next && !generators.error) generators.more(); }, [generators.next, generators.error]);
	const names = new Set([...generators.rows.map((g) => g.name), from].filter(Boolean));
	const path = id && from && `/v1/numgen/generators/${segmentOf(from)}/decode/${segmentOf(id)}`;

	return html`<section class="decode">${generators.error && html`<${Problem} error=${generators.error} retry=${generators.reload} />`}
		<${Field} name="generator" label=${t`Generator`}>
			<select value=${from} onChange=${(e) => setQuery({of: e.target.value})}>
				<option value="">${t`Select …`}</option>${[...names].map((name) => html`<option>${name}</option>`)}</select><//>
		<${Field} name="id" label=${t`ID`}><input class="mono" value=${id} autocomplete="off" spellcheck="false"
			onInput=${(e) => setQuery({id: e.target.value.trim()})} /><//>
		${path && html`<${Decoded} path=${path} />`}</section>`;
}

// server says: year, month, day, number, unix_ms, counter, worker, random, ms, element, sequence
const Decoded = ({path}) => html`<${Answer} of=${useGet(path, {once: true})}>${(d) => html`<dl class="facts">
	${d.time && html`<dt>${t`Created`}</dt><dd>${moment(d.time)} <span class="soft mono">${d.time}</span></dd>`}
	${d.parts.map((part) => html`<dt>${translate(part.name)}</dt><dd class="mono">${part.value}</dd>`)}</dl>`}<//>`;
