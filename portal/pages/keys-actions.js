// What is done to keys and folders from several places: writing, copying, renaming, deleting, rolling back.
import {html, useState} from '../lib/preact.js';
import {go, pathOf} from '../ui/address.js';
import {Diff} from '../ui/diff.js';
import {Confirm, Dialog, Field, Problem} from '../ui/parts.js';
import {call, useAction, useGet} from '../ui/server.js';
import {OwnTasks, callLong} from '../ui/tasks.js';
import {many, num, t} from '../ui/text.js';
import {decodeValue} from '../ui/values.js';
import {moveEdits} from './keys-edits.js';
import {addressOf} from './keys-tree.js';

// putKey writes a value over the version that one has seen. A put without the lease would take the key off it.
export const putKey = (name, now, value, life = now.lease ? '&lease=' + now.lease : '') =>
	call('PUT', `/v1/warehouse/kv/${pathOf(name)}?if_revision=${now.deleted ? 0 : now.mod_revision}${life}`, value);

// saveFile hands bytes or text over as a file.
export function saveFile(name, content, type = 'application/octet-stream') {
	const link = document.createElement('a');
	link.href = URL.createObjectURL(new Blob([content], {type}));
	link.download = name;
	link.click();
	URL.revokeObjectURL(link.href);
}

// First names the first of many keys, as a dry run gives them.
export const First = ({keys = [], count}) => html`<ul class="names mono">${keys.map((key) => html`<li key=${key}>${key}</li>`)}
	${count > keys.length && html`<li class="soft">${t`and ${num(count - keys.length)} more`}</li>`}</ul>`;

// copyKeys copies or renames. Unsaved texts follow a rename.
async function copyKeys(request) {
	const result = await callLong('POST', '/v1/warehouse/copy', request);
	if (!request.move) return result;

	// The rename has worked, so a failure to look a key up is not one of the action. Its text then stays where it is.
	const wasSkipped = async (key) => request.if_exists === 'skip' &&
		call('GET', `/v1/warehouse/history/${pathOf(key)}?limit=1&values=false`).then(({versions: [now]}) => now && !now.deleted, () => true);
	const leftBehind = await moveEdits(request.from, request.to, wasSkipped);
	return {...result, warnings: leftBehind.map((key) => t`Your unsaved text stays at ${key}, because the new name has one too.`)};
}

const describeCopy = ({copied}, move) => move ? many(copied, '1 key was renamed.', '{} keys were renamed.') : many(copied, '1 key was copied.', '{} keys were copied.');

// CopyDialog copies or renames a key or a folder. It shows what would happen before it does it, and then does it only if
// nobody has changed any of these keys since.
export function CopyDialog({from, move, close}) {
	const [to, setTo] = useState(from), [exists, choose] = useState('refuse'), [plan, setPlan] = useState(null);
	const {busy, error, run, clear} = useAction(), taken = plan?.existing > 0 && exists === 'refuse';
	const isFolder = from.endsWith('/'), target = isFolder && !to.endsWith('/') ? to + '/' : to;

	const change = (set) => (e) => { set(e.target.value); setPlan(null); clear(); };
	const submit = async (e) => {
		e.preventDefault();
		const what = {from, to: target, move, if_exists: exists}, path = '/v1/warehouse/copy';
		if (!plan) {
			setPlan(await run(() => call('POST', path, {...what, dry_run: true})));
		} else if (await run(() => copyKeys({...what, if_unchanged_since: plan.revision}), (result) => describeCopy(result, move))) {
			close();
			go(addressOf(target, isFolder));
		} else {
			setPlan(null);
		}
	};

	const title = move ? t`Rename` : t`Copy`;
	const act = !plan || taken ? t`Next`
		: move ? many(plan.copied, 'Rename 1 key', 'Rename {} keys') : many(plan.copied, 'Copy 1 key', 'Copy {} keys');
	return html`<${Dialog} kind="box" label=${title} close=${close}><form onSubmit=${submit}>
		<h1>${title}</h1><p class="mono soft name">${from}</p>
		<${Field} name="to" label=${t`New name`}><input class="mono" value=${to} spellcheck="false" autofocus onInput=${change(setTo)} /><//>
		${plan && html`<${Plan} plan=${plan} exists=${exists} move=${move} />`}
		${(plan?.existing > 0 || exists !== 'refuse') && html`<${Field} name="exists" label=${t`If a key already exists`}>
			<select value=${exists} onChange=${change(choose)}><option value="refuse">${t`abort`}</option>
				<option value="skip">${t`skip`}</option><option value="replace">${t`overwrite`}</option></select><//>`}
		<${OwnTasks} />${error && html`<${Problem} error=${error} />`}
		<p class="row ends"><button type="button" onClick=${close}>${t`Cancel`}</button>
			<button class="main" disabled=${busy || target === from || taken || plan?.copied === 0}>${act}</button></p></form><//>`;
}

// Plan is what a dry run of a copy has found.
function Plan({plan, exists, move}) {
	const {copied, existing} = plan, nothing = existing > 0 && exists === 'refuse';
	const found = exists === 'replace' ? many(existing, '1 key already exists and will be overwritten:', '{} keys already exist and will be overwritten:')
		: exists === 'skip' ? many(existing, '1 key already exists, so it and its source stay as they are:', '{} keys already exist, so they and their sources stay as they are:')
		: many(existing, '1 key already exists:', '{} keys already exist:');
	return html`${copied > 0 && !nothing && html`<p>${move ? t`New names:` : t`These keys will be written:`}</p>
			<${First} keys=${plan.keys} count=${copied} />
			<p class="soft">${move ? t`The history stays with the old names. Leases and your unsaved texts follow.` : t`A copy expires with the lease of its source.`}</p>`}
		${existing > 0 && html`<div class="note warn">${found}<${First} keys=${plan.existing_keys} count=${existing} /></div>`}`;
}

// usePlan asks for a dry run and keeps its answer, for a question that says how much is at stake.
export function usePlan() {
	const [plan, set] = useState(null), action = useAction();
	const ask = async (kind, dryRun) => {
		const answer = await action.run(dryRun);
		if (answer) set({kind, ...answer});
	};
	return {plan, ask, error: action.error, forget: () => set(null)};
}

const pathOfFolder = (folder) => '/v1/warehouse/kv?prefix=' + encodeURIComponent(folder);
const spanOf = (folder) => folder ? {prefix: folder} : {start: '\0'}; // no key is before \0

export const planDelete = (folder) => call('DELETE', pathOfFolder(folder) + '&dry_run=true');

export async function planRollback(folder, revision) {
	const plan = await call('POST', '/v1/warehouse/rollback', {...spanOf(folder), revision, dry_run: true});
	return {...plan, to: revision};
}

// checkUnchanged refuses to go on when somebody has changed keys of the folder since a plan was made.
async function checkUnchanged(folder, plan) {
	const query = new URLSearchParams({...folder && {prefix: folder}, from: plan.revision, limit: 1});
	const {differences: [first]} = await call('GET', '/v1/warehouse/diff?' + query);
	if (first) throw {detail: t`${first.key} has changed in the meantime, so nothing was done. Close this dialog and try again.`};
}

// deleteAsPlanned deletes a folder unless a key was written after the plan. One that is too large for a transaction goes in parts.
async function deleteAsPlanned(folder, plan) {
	const txn = {if: [{prefix: folder, target: 'mod_revision', is: 'less', number: plan.revision + 1}], then: [{delete: {prefix: folder}}]};
	const answer = await call('POST', '/v1/warehouse/txn', txn).catch((error) => { if (error.code !== 'too_large') throw error; });
	if (!answer) return callLong('DELETE', pathOfFolder(folder));
	if (!answer.succeeded) throw {detail: t`Some of these keys have changed in the meantime and were not deleted. Review them and try again.`};
	return answer.results[0].delete;
}

// DeleteFolder and RollBack ask with the count of a plan. done gets the revision that undoes it, and how many keys changed.
export function DeleteFolder({folder, plan, done, close}) {
	const remove = async () => {
		await checkUnchanged(folder, plan);
		const {deleted} = await deleteAsPlanned(folder, plan);
		done(plan.revision, deleted); // a large delete takes several revisions
		return {deleted};
	};
	return html`<${Confirm} danger title=${many(plan.deleted, 'Delete 1 key?', 'Delete {} keys?')} verb=${t`Delete`}
		word=${plan.deleted > 1 ? 'delete' : ''} ready=${plan.deleted > 0} action=${remove} close=${close}
		done=${({deleted}) => many(deleted, '1 key was deleted.', '{} keys were deleted.')}>
		<p>${t`All keys under ${html`<code>${folder}</code>`}:`}</p>
		<${First} keys=${plan.keys?.map((k) => k.key)} count=${plan.deleted} /><${OwnTasks} /><//>`;
}

// RollBack names what is written and what is deleted. What deletes several keys wants a word typed, as the delete of a folder.
export function RollBack({folder, plan, done, close}) {
	const count = plan.put + plan.deleted, where = folder ? html`<code>${folder}</code>` : t`all keys`;
	const rollBack = async () => {
		await checkUnchanged(folder, plan);
		const {revision} = await callLong('POST', '/v1/warehouse/rollback', {...spanOf(folder), revision: plan.to, if_unchanged_since: plan.revision});
		done(revision - 1, count);
	};
	return html`<${Confirm} title=${t`Roll back to revision ${plan.to}?`} verb=${t`Roll back`} danger=${plan.deleted > 0}
		word=${plan.deleted > 1 ? 'delete' : ''} ready=${count > 0} action=${rollBack} done=${t`The keys were rolled back to revision ${plan.to}.`} close=${close}>
		<p>${count === 0 ? t`No changes in ${where} since that revision.` : t`This reverts all later changes in ${where}, by all users.`}</p>
		${plan.deleted > 0 && html`<h2>${many(plan.deleted, '1 key will be deleted', '{} keys will be deleted')}</h2>
			<${First} keys=${plan.deleted_keys} count=${plan.deleted} />`}
		${plan.put > 0 && html`<h2>${many(plan.put, '1 key will be written', '{} keys will be written')}</h2><${First} keys=${plan.keys} count=${plan.put} />
			<p class="soft">${t`A deleted key comes back without its lease or TTL.`}</p>`}<${OwnTasks} /><//>`;
}

// UndoChange puts one key back to what it was before a change, and shows first what that means. back rolls everything back, which
// is another question.
export function UndoChange({change, back, done, close}) {
	const path = '/v1/warehouse/kv/' + pathOf(change.key);
	const now = useGet(path, {once: true}), then = useGet(`${path}?revision=${change.mod_revision - 1}`, {once: true}); // it acts on what it shows
	const isGone = (answer) => answer.error?.status === 404, isThere = (answer) => answer.data || isGone(answer);
	const failed = [now, then].find((answer) => answer.error && !isGone(answer));
	if (!failed && !(isThere(now) && isThere(then))) return null;

	const undo = async () => {
		const {revision} = isGone(then) ? await call('DELETE', `${path}?if_revision=${now.data.mod_revision}`)
			: await putKey(change.key, now.data ?? {deleted: true}, decodeValue(then.data.value));
		done(revision - 1, 1);
	};
	const isSame = isGone(now) === isGone(then) && now.data?.value === then.data?.value;
	return html`<${Confirm} title=${t`Undo this change?`} verb=${t`Undo`} danger=${isGone(then)} ready=${!failed && !isSame} action=${undo}
		done=${t`The change was undone.`} close=${close}>
		<p class="mono soft name">${change.key}</p>
		${!isSame && now.data?.mod_revision > change.mod_revision && html`<div class="note warn">${t`The key has changed again since. That is undone too.`}</div>`}
		${failed ? html`<${Problem} error=${failed.error} />` : isSame ? html`<p>${t`The key already has its previous value.`}</p>`
			: isGone(then) ? html`<p>${t`The key did not exist before, so it will be deleted. Its history is kept.`}</p>`
			: html`<p>${t`The key will be restored to its value before revision ${change.mod_revision}:`}</p>
				<${Diff} from=${decodeValue(now.data?.value)} to=${decodeValue(then.data.value)} />
				${isGone(now) && html`<p class="soft">${t`A deleted key comes back without its lease or TTL.`}</p>`}`}
		<p class="soft lead">${t`To revert all later changes, including those to other keys:`}
			<button data-writes type="button" class="bare" onClick=${() => { close(); back(change.mod_revision - 1); }}>${t`Roll back everything …`}</button></p><//>`;
}
