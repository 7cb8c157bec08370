// An instance, in a drawer: what it says of itself, what is decided about it, its checks and its past.
import {html, useState} from '../lib/preact.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Dialog, Table, When} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {EditInstance} from './services-edit.js';
import {Decided, History, Status} from './services-parts.js';

export function Instance({list, path, of, id, decide, close}) {
	const instances = useGet(list, {of: 'services'}), find = (d) => d.instances?.find((i) => i.id === id), [asked, ask] = useState(false);
	const [editing, edit] = useState(false);
	const deregister = async () => {
		const response = await call('DELETE', `${path}/instances/${encodeURIComponent(id)}?${of}`);
		if (!response.instances) throw {detail: t`The instance is not registered any more.`};
	};
	return html`<${Dialog} label=${id} close=${close}>
		<div class="row"><h1 class="mono">${id}</h1><button class="push" onClick=${close}>${t`Close`}</button></div>
		<${Answer} of=${instances} none=${(d) => !find(d)} empty=${t`The instance is not registered any more.`}>${(d) => {
			const i = find(d), out = i.draining || i.edited?.offline, run = (what) => () => decide(what)([i], () => {});
			return html`<p class="lead"><${Status} of=${i} /> <${Decided} instance=${i} /> <span class="soft">${i.reason}</span></p>
				<${Managed} list="instances" item=${i} explain />
				<p class="row actions">${out ? html`<button data-writes onClick=${run('online')}>${t`Bring online …`}</button>` : html`<button data-writes onClick=${run('drain')}>${t`Drain …`}</button>
					<button data-writes onClick=${run('offline')}>${t`Take offline …`}</button>`}<button data-writes onClick=${run('weight')}>${t`Weight …`}</button>
					${i.persistent && html`<button data-writes onClick=${() => edit(true)}>${t`Edit …`}</button>
						<button data-writes class="danger push" onClick=${() => ask(true)}>${t`Deregister …`}</button>`}</p>
				<${Edited} edit=${i.edited} remove=${run('remove')} /><${Facts} of=${i} /><${Checks} of=${i} />
				${editing && html`<${EditInstance} instance=${i} list=${list} close=${() => edit(false)} />`}`;
		}}<//>
		<section><h2>${t`History`}</h2><${History} path=${path} of=${of} id=${id} /></section>
		${asked && html`<${Confirm} danger title=${t`Deregister ${id}?`} verb=${t`Deregister`} close=${() => ask(false)}
			action=${deregister} done=${t`${id} was deregistered.`}><p>${t`The instance is removed from discovery. It can be registered again.`}</p><//>`}<//>`;
}

// Edited says who decided what, and why: the decision goes before what the instance says.
function Edited({edit, remove}) {
	if (!edit) return null;
	const what = [edit.offline && t`offline`, edit.drain && t`draining`, edit.weight != null && t`weight ${edit.weight}`, edit.priority != null && t`priority ${edit.priority}`,
		...Object.entries(edit.metadata ?? {}).map(([name, value]) => `${name}=${value}`)].filter(Boolean).join(', ');
	return html`<p class="note warn">${t`Override by ${edit.actor}:`} ${what}${edit.reason && html` – ${edit.reason}`} <span class="soft"><${When} at=${edit.updated} /></span>
		${' '}<button data-writes class="bare" onClick=${remove}>${t`Remove override …`}</button></p>`;
}

function Facts({of: i}) {
	const ports = [i.port && String(i.port), ...(i.ports ?? []).map((p) => `${p.name} ${p.port}`)].filter(Boolean);
	const facts = [
		[t`Addresses`, (i.addresses ?? []).join(', ')], [t`Ports`, ports.join(', ')], [t`Weight`, i.weight ?? 1], [t`Zone`, i.zone], [t`Version`, i.version],
		[t`Tags`, (i.tags ?? []).join(', ')], ...Object.entries(i.metadata ?? {}), [t`Registered`, i.registered && html`<${When} at=${i.registered} />`],
		[t`Type`, i.persistent && t`persistent`], [t`Client`, !i.persistent && i.client], [t`Node`, i.node],
	];
	return html`<section><h2>${t`Registration`}</h2><dl class="pairs">${facts.filter(([, value]) => value).map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl></section>`;
}

const Checks = ({of: i}) => i.check_results?.length > 0 && html`<section><h2>${t`Health checks`}</h2>
	<${Table} label=${t`Health checks`} rows=${i.check_results} columns=${[
		[t`Check`, (c) => html`${c.name || c.type}${c.target && html`<div class="soft mono">${c.target}</div>`}`],
		[t`Status`, (c) => html`<${Status} of=${c} /> ${c.since && html`<span class="soft"><${When} at=${c.since} /></span>`}${c.output && html`<div class="soft reason">${c.output}</div>`}`],
		[t`Checked by`, (c) => c.node || (c.type === 'ttl' ? t`the instance` : '–')]]} /></section>`;
