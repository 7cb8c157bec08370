// Scopes: rules that put programs which name no area into one.
import {html, useState} from '../lib/preact.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Field, Table} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {api, whoGets} from './config-data.js';
import {RuleFields, ruleOf} from './config-publish.js';

const path = (name) => `${api}/scopes/${encodeURIComponent(name)}`;

export default function Scopes({areas}) {
	const scopes = useGet(`${api}/scopes`, {of: 'config:'}), [making, make] = useState(false), [doomed, doom] = useState(null);
	const columns = [
		[t`Name`, (s) => html`<span class="mono">${s.name}</span> <${Managed} list="scopes" item=${s} />`], [t`Clients`, (s) => whoGets(s.rule)], [t`Area`, (s) => s.area],
		['', (s) => html`<button data-writes class="bare" aria-label=${t`Delete ${s.name}`} onClick=${() => doom(s)}>${t`Delete …`}</button>`, 'num'],
	];
	const remove = () => call('DELETE', path(doomed.name)).then(scopes.reload);
	return html`<section>
		<div class="row"><h2>${t`Area assignment rules`}</h2>
			<button data-writes class="bare push" onClick=${() => make(true)}>${t`New rule …`}</button></div>
		<p class="soft">${t`A client that specifies no area is assigned one by the first matching rule, or default if none matches.`}</p>
		<${Answer} of=${scopes} none=${(d) => !d.scopes.length} empty=${t`No rules: these clients are in default.`}>${(d) => html`
			<${Table} rows=${d.scopes} columns=${columns} />`}<//>
		${making && html`<${Make} areas=${areas} taken=${scopes.data?.scopes ?? []} done=${scopes.reload} close=${() => make(false)} />`}
		${doomed && html`<${Confirm} danger title=${t`Delete rule ${doomed.name}?`} verb=${t`Delete`} action=${remove}
			close=${() => doom(null)}><p class="soft">${t`Matching clients fall back to the next rule, or to default.`}</p><//>`}</section>`;
}

function Make({areas, taken, done, close}) {
	const first = areas.find((a) => a.parent)?.name ?? 'default', [now, set] = useState({name: '', percent: '', ips: '', labels: '', area: first});
	const make = () => call('PUT', path(now.name) + '?new=true', {area: now.area, rule: ruleOf(now)}).then(done);
	const isTaken = taken.some((s) => s.name === now.name);
	return html`<${Confirm} title=${t`New rule`} verb=${t`Create`} ready=${!isTaken} action=${make} close=${close}>
		<${RuleFields} of=${now} change=${set} />${isTaken && html`<div class="note warn">${t`A rule with this name already exists.`}</div>`}
		<${Field} name="area" label=${t`Assigned area`}><select value=${now.area} onChange=${(e) => set({...now, area: e.target.value})}>
			${areas.map((a) => html`<option value=${a.name}>${a.name}</option>`)}</select><//><//>`;
}
