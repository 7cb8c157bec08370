// Who did what: the audit, the newest first.
import {html, useState} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {List} from '../ui/list.js';
import {Badge, Dialog, Field, When} from '../ui/parts.js';
import {num, t} from '../ui/text.js';

const filters = ['who', 'name', 'action', 'result'];

export function Audit({url}) {
	const [open, show] = useState(null), asked = new URLSearchParams(filters.map((name) => [name, url.searchParams.get(name) ?? '']).filter(([, value]) => value));
	const columns = [
		{name: 'time', head: t`Time`, value: (l) => l.time, cell: (l) => html`<${When} at=${l.time} />`},
		{name: 'who', head: t`User`, value: (l) => l.who, cell: (l) => html`<span class="mono">${l.who}</span>`},
		{name: 'action', head: t`Action`, value: (l) => l.action, cell: (l) => html`${l.action} ${l.refused && html`<${Badge} is="warn">${t`denied`}<//>`}`},
		{name: 'what', head: t`Resource`, value: (l) => `${l.kind} ${l.name ?? ''}`, cell: (l) => html`<span class="soft">${l.kind}</span> <span class="mono">${l.name}</span>`},
		{name: 'door', head: t`Protocol`, value: (l) => l.door ?? ''},
		{name: 'from', head: t`Client address`, value: (l) => l.from ?? '', cell: (l) => html`<span class="mono">${l.from}</span>`},
	];
	return html`<${Choose} key=${String(asked)} url=${url} />
		<${List} url=${url} path=${'/v1/audit' + (asked.size ? '?' + asked : '')} field="lines" of="audit" columns=${columns} open=${show} idOf=${(l) => l.number}
			empty=${asked.size ? t`No matching audit records.` : t`No audit records yet.`} />
		${open && html`<${Line} line=${open} close=${() => show(null)} />`}`;
}

// Choose has the server look through all lines, not only through those that are here.
function Choose({url}) {
	const [asked, set] = useState(Object.fromEntries(filters.map((name) => [name, url.searchParams.get(name) ?? ''])));
	const field = (name, label, hint) => html`<${Field} name=${name} label=${label}><input class="mono" value=${asked[name]} spellcheck="false" placeholder=${hint}
		onInput=${(e) => set({...asked, [name]: e.target.value})} /><//>`;
	return html`<form class="row asks" onSubmit=${(e) => { e.preventDefault(); setQuery(asked); }}>
		${field('who', t`User`, 'alice')}${field('name', t`Resource`, 'app/db')}${field('action', t`Action`, 'delete')}
		<${Field} name="result" label=${t`Result`}><select value=${asked.result} onChange=${(e) => set({...asked, result: e.target.value})}><option value="">${t`all`}</option>
			<option value="done">${t`succeeded`}</option><option value="refused">${t`denied`}</option></select><//>
		<button>${t`Search`}</button></form>`;
}

function Line({line: l, close}) {
	const pairs = [[t`Time`, html`<${When} at=${l.time} />`], [t`User`, l.who], [t`Protocol`, l.door], [t`Client address`, l.from], [t`Action`, l.action], [t`Resource`, `${l.kind} ${l.name ?? ''}`],
		[t`Details`, l.detail], [t`Denial reason`, l.refused], [t`Count`, l.count > 1 && num(l.count)], [t`Old value`, l.before], [t`New value`, l.after],
		[t`Key revision`, l.key_revision], [t`Store revision`, l.revision], [t`Request ID`, l.request_id], [t`Node`, l.node]];
	return html`<${Dialog} label=${t`Audit record`} close=${close}><h1>${l.text || l.action}</h1>
		<dl class="pairs">${pairs.filter(([, value]) => value).map(([name, value]) => html`<dt>${name}</dt><dd class="mono">${value}</dd>`)}</dl>
		<p class="soft">${t`Equal values have the same fingerprint. It does not reveal the value.`}</p>
		<p class="row ends"><button onClick=${close}>${t`Close`}</button></p><//>`;
}
