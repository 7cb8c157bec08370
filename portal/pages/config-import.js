// An archive is looked at first: what it would do to each value. Then it is taken in as a whole, or not at all.
import {html, useState} from '../lib/preact.js';
import {Dialog, Field, Problem} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {many, t, translate} from '../ui/text.js';
import {isSame} from '../ui/values.js';
import {api, nameOf} from './config-data.js';
import {useForce} from './config-force.js';
import {Undone} from './config-stale.js';

export default function Import({close}) {
	const [options, setOptions] = useState({file: null, exists: 'overwrite', draft: false}), [plan, show] = useState(null);
	const {file, exists, draft} = options, {busy, error, run, clear} = useAction(), forcing = useForce();
	const send = (dryRun) => forcing.attempt((force) =>
		call('POST', `${api}/import?if_exists=${exists}&draft=${draft}&force=${force}${dryRun ? '&dry_run=true' : ''}`, file, {'Content-Type': 'application/zip'}));
	const change = (option) => {
		setOptions({...options, ...option});
		show(null);
		clear();
	};

	const look = async () => {
		const found = await send(true);
		show(found);
		return found;
	};
	// An import has no condition, so the preview is repeated just before it.
	const take = async () => {
		if (!isSame((await look()).steps, plan.steps)) throw {detail: t`Nothing was imported, because the items have changed. Check the new preview.`};
		return send(false);
	};
	const changes = plan?.steps.filter(isWritten) ?? [];
	const submit = async (e) => {
		e.preventDefault();
		if (!changes.length) await run(look);
		else if (await run(take, ({steps}) => many(steps.filter(isWritten).length, '1 item was imported.', '{} items were imported.'))) close();
	};

	const verb = !changes.length ? t`Preview` : draft ? t`Import as drafts` : t`Publish all`;
	return html`<${Dialog} kind="box" label=${t`Import`} close=${close}><form onSubmit=${submit}><h1>${t`Import configuration`}</h1>
		<${Field} name="zip body file" label=${t`Archive`} hint=${t`A zip file with paths of the form area/group/key, such as an export.`}>
			<input type="file" accept=".zip" required disabled=${busy} onChange=${(e) => change({file: e.target.files[0]})} /><//>
		<${Field} name="exists" label=${t`Existing items`}><select value=${exists} disabled=${busy} onChange=${(e) => change({exists: e.target.value})}>
			<option value="overwrite">${t`overwrite`}</option><option value="skip">${t`skip`}</option></select><//>
		<label class="row"><input type="checkbox" checked=${draft} disabled=${busy} onChange=${(e) => change({draft: e.target.checked})} />
			${t`Save the items as drafts, and publish nothing`}</label>
		${error && html`<${Problem} error=${error} />`}${forcing.option}${plan && html`<${Plan} ...${plan} />`}
		<p class="row ends"><button type="button" onClick=${close}>${t`Cancel`}</button>
			<button class="main" disabled=${busy || !file}>${busy ? t`Working …` : verb}</button></p></form><//>`;
}

const isWritten = (step) => step.did === 'create' || step.did === 'change';

function summaryOf(steps) {
	const count = steps.filter(isWritten).length;
	if (count) return many(count, '1 item to import:', '{} items to import:');
	if (!steps.length) return t`The archive has no items.`;
	return steps.some((s) => s.did === 'skip') ? t`No changes: the items exist already.` : t`No changes: all items already match the archive.`;
}

// server says: create, change, skip
const Plan = ({steps, problems}) => html`<p>${summaryOf(steps)}</p>
	<${Warnings} steps=${steps} />${problems?.map((problem) => html`<div class="note warn">${problem}</div>`)}
	<ul class="lines plan">${steps.filter((s) => s.did !== 'same').map((s) => html`<li>
		<span class="mono">${nameOf(s)}</span><span class="soft">${translate(s.did)}</span></li>`)}</ul>`;

const Warnings = ({steps}) => html`<div class="plan">${steps.filter((s) => s.warning).map((s) => html`<div class="note warn">
	<span class="mono">${nameOf(s)}</span>: ${s.warning}<${Undone} diff=${s.diff} /></div>`)}</div>`;
