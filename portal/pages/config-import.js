// An archive is looked at first: what it would do to each value. Then it is taken in as a whole, or not at all.
import {html, useState} from '../lib/preact.js';
import {Dialog, Field, Problem} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {many, t, translate} from '../ui/text.js';
import {api, nameOf} from './config-data.js';
import {Undone} from './config-stale.js';

export default function Import({close}) {
	const [file, choose] = useState(null), [exists, set] = useState('overwrite'), [plan, show] = useState(null), {busy, error, run} = useAction();
	const send = (how) => run(() => call('POST', `${api}/import?if_exists=${exists}${how}`, file, {'Content-Type': 'application/zip'}));
	const look = async (e) => {
		e.preventDefault();
		const found = await send('&dry_run=true');
		if (found) show(found.steps.filter((s) => s.did !== 'same'));
	};
	const take = async (how) => { if (await send(how)) close(); };
	const change = (setting) => (value) => { setting(value); show(null); };

	return html`<${Dialog} kind="box" label=${t`Import`} close=${close}><form onSubmit=${look}><h1>${t`Import configuration`}</h1>
		<${Field} name="zip body file" label=${t`Archive`} hint=${t`A zip file with paths of the form area/group/key, such as an export.`}>
			<input type="file" accept=".zip" required onChange=${(e) => change(choose)(e.target.files[0])} /><//>
		<${Field} name="exists" label=${t`Existing items`}><select value=${exists} onChange=${(e) => change(set)(e.target.value)}>
			<option value="overwrite">${t`overwrite`}</option><option value="skip">${t`skip`}</option></select><//>
		${error && html`<${Problem} error=${error} />`}${plan && html`<${Plan} steps=${plan} />`}
		<p class="row ends"><button type="button" onClick=${close}>${t`Cancel`}</button>
			${plan?.length > 0 ? html`<button type="button" disabled=${busy} onClick=${() => take('&draft=true')}>${t`Import as drafts`}</button>
				<button type="button" class="main" disabled=${busy} onClick=${() => take('')}>${t`Publish all`}</button>`
			: html`<button class="main" disabled=${busy || !file}>${busy ? t`Working …` : t`Preview`}</button>`}</p></form><//>`;
}

// server says: create, change, skip
const Plan = ({steps}) => html`
	<p>${steps.length ? many(steps.length, '1 item to import:', '{} items to import:') : t`No changes: all items already match the archive.`}</p>
	<div class="plan">${steps.filter((s) => s.warning).map((s) => html`<div class="note warn">
		<span class="mono">${nameOf(s)}</span>: ${s.warning}<${Undone} diff=${s.diff} /></div>`)}</div>
	<ul class="lines plan">${steps.map((s) => html`<li>
		<span class="mono">${nameOf(s)}</span><span class="soft">${translate(s.did)}</span></li>`)}</ul>`;
