// An archive is looked at first: what it would do to each value. Then it is taken in as a whole, or not at all.
import {html, useState} from '../lib/preact.js';
import {Dialog, Field, Problem} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {many, t, translate} from '../ui/text.js';
import {api, nameOf} from './config-data.js';
import {useForce} from './config-force.js';
import {Undone} from './config-stale.js';

export default function Import({close}) {
	const [file, choose] = useState(null), [exists, set] = useState('overwrite'), [plan, show] = useState(null), {busy, error, run} = useAction();
	const [warned, report] = useState(null), forcing = useForce();
	const send = (how) => run(() => forcing.attempt((force) =>
		call('POST', `${api}/import?if_exists=${exists}&force=${force}${how}`, file, {'Content-Type': 'application/zip'})));
	const look = async (e) => {
		e.preventDefault();
		const found = await send('&dry_run=true');
		if (found) show(found.steps);
	};
	const take = async (how) => {
		// The preview was for publishing. Importing as drafts can have other warnings, such as of a replaced draft.
		const news = (await send(how))?.steps.filter((s) => s.warning && !plan.some((seen) => seen.warning === s.warning));
		if (news?.length) report(news);
		else if (news) close();
	};
	const change = (setting) => (value) => { setting(value); show(null); };

	if (warned) {
		return html`<${Dialog} kind="box" label=${t`Import`} close=${close}><h1>${t`Imported with warnings`}</h1><${Warnings} steps=${warned} />
			<p class="row ends"><button class="main" onClick=${close}>${t`Close`}</button></p><//>`;
	}

	const changes = plan?.filter((s) => s.did !== 'same');
	return html`<${Dialog} kind="box" label=${t`Import`} close=${close}><form onSubmit=${look}><h1>${t`Import configuration`}</h1>
		<${Field} name="zip body file" label=${t`Archive`} hint=${t`A zip file with paths of the form area/group/key, such as an export.`}>
			<input type="file" accept=".zip" required onChange=${(e) => change(choose)(e.target.files[0])} /><//>
		<${Field} name="exists" label=${t`Existing items`}><select value=${exists} onChange=${(e) => change(set)(e.target.value)}>
			<option value="overwrite">${t`overwrite`}</option><option value="skip">${t`skip`}</option></select><//>
		${error && html`<${Problem} error=${error} />`}${forcing.option}${plan && html`<${Plan} steps=${changes}><${Warnings} steps=${plan} /><//>`}
		<p class="row ends"><button type="button" onClick=${close}>${t`Cancel`}</button>
			${changes?.length > 0 ? html`<button type="button" disabled=${busy} onClick=${() => take('&draft=true')}>${t`Import as drafts`}</button>
				<button type="button" class="main" disabled=${busy} onClick=${() => take('')}>${t`Publish all`}</button>`
			: html`<button class="main" disabled=${busy || !file}>${busy ? t`Working …` : t`Preview`}</button>`}</p></form><//>`;
}

// server says: create, change, skip
const Plan = ({steps, children}) => html`
	<p>${steps.length ? many(steps.length, '1 item to import:', '{} items to import:') : t`No changes: all items already match the archive.`}</p>
	${children}
	<ul class="lines plan">${steps.map((s) => html`<li>
		<span class="mono">${nameOf(s)}</span><span class="soft">${translate(s.did)}</span></li>`)}</ul>`;

const Warnings = ({steps}) => html`<div class="plan">${steps.filter((s) => s.warning).map((s) => html`<div class="note warn">
	<span class="mono">${nameOf(s)}</span>: ${s.warning}<${Undone} diff=${s.diff} /></div>`)}</div>`;
