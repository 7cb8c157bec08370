// A folder: the keys in it as a list, what happens to them as it happens, and what can be done to all of them.
import {html, useEffect, useState} from '../lib/preact.js';
import {pathOf} from '../ui/address.js';
import {Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {useLive} from '../ui/live.js';
import {Confirm, Problem, Tabs, When} from '../ui/parts.js';
import {useAllowed} from '../ui/rights.js';
import {actionEnded, call, useAction} from '../ui/server.js';
import {many, num, t} from '../ui/text.js';
import {CopyDialog, DeleteFolder, RollBack, UndoChange, planDelete, planRollback, usePlan} from './keys-actions.js';
import {Import, describeExport, exportKeys, idOfKey} from './keys-files.js';
import {addressOf} from './keys-tree.js';
import {Path} from './keys-value.js';

export function FolderPage({url, folder}) {
	const [asked, ask] = useState(''), {plan, ask: askPlan, error, forget} = usePlan(), [undo, offerUndo] = useState(null);
	const at = url.searchParams.get('tab'), here = folder ? addressOf(folder, true) : '/portal/keys', exporting = useAction();
	const mayDelete = useAllowed('delete', 'key/' + folder, true);

	const done = (revision, count) => count && offerUndo({revision, count}); // the revision before it
	const rollBack = (revision) => askPlan('rollback', () => planRollback(folder, revision));

	return html`${folder ? html`<${Path} name=${folder} />` : html`<h1>${t`All keys`}</h1>`}
		<div class="row actions">
			${folder && mayDelete && html`<button data-writes class="bare" onClick=${() => ask('move')}>${t`Rename …`}</button>`}
			${folder && html`<button data-writes class="bare" onClick=${() => ask('copy')}>${t`Copy …`}</button>`}
			<button class="bare" disabled=${exporting.busy} onClick=${() => exporting.run(() => exportKeys(folder), describeExport)}>
				${exporting.busy ? t`Working …` : t`Export values`}</button>
			<button data-writes class="bare" onClick=${() => ask('import')}>${t`Import values …`}</button>
			${folder && mayDelete && html`<button data-writes class="bare danger" onClick=${() => askPlan('delete', () => planDelete(folder))}>${t`Delete …`}</button>`}</div>
		${(error ?? exporting.error) && html`<${Problem} error=${error ?? exporting.error} />`}
		${undo && html`<div class="note row" role="status">${many(undo.count, '1 key was changed or deleted.', '{} keys were changed or deleted.')}
			<button data-writes class="bare" onClick=${() => rollBack(undo.revision)}>${t`Undo …`}</button></div>`}

		<${Tabs} label=${t`Views`} at=${at ? here + '?tab=' + at : here} tabs=${[[t`Keys`, here], [t`Changes`, here + '?tab=changes']]} />
		${at === 'changes' ? html`<${Changes} key=${folder} ...${{folder, back: rollBack, done}} />`
			: html`<${KeyList} key=${folder} url=${url} folder=${folder} done=${done} />`}

		${(asked === 'copy' || asked === 'move') && html`<${CopyDialog} from=${folder} move=${asked === 'move'} close=${() => ask('')} />`}
		${asked === 'import' && html`<${Import} folder=${folder} close=${() => ask('')} />`}
		${plan?.kind === 'delete' && html`<${DeleteFolder} folder=${folder} plan=${plan} done=${done} close=${forget} />`}
		${plan?.kind === 'rollback' && html`<${RollBack} folder=${folder} plan=${plan} done=${done} close=${forget} />`}`;
}

// KeyLink has no link for a name that is not UTF-8: its replacement characters would open another key.
function KeyLink({item, folder}) {
	const name = item.key.slice(folder.length) || item.key;
	return item.key_base64 ? html`<span class="mono">${name}</span> <span class="soft">${t`binary name`}</span>`
		: html`<a class="mono" href=${addressOf(item.key)}>${name}</a>`;
}

// KeyList is all keys below a folder, however deep.
function KeyList({url, folder, done}) {
	const [doomed, doom] = useState(null);
	const columns = [
		{name: 'key', head: t`Key`, value: (k) => k.key, cell: (k) => html`<${KeyLink} item=${k} folder=${folder} />`},
		{name: 'changed', head: t`Modified`, value: (k) => k.modified, cell: (k) => html`<${When} at=${k.modified} />`},
		{name: 'by', head: t`Changed by`, value: (k) => k.actor},
		{name: 'version', head: t`Version`, value: (k) => k.version, num: true},
	];
	const actions = [
		{name: t`Export values`, write: (keys) => exportKeys(folder, keys), done: () => describeExport},
		{name: t`Delete …`, danger: true, run: (keys, clear) => doom({keys, clear})},
	];
	const remove = async () => {
		await deleteKeys(doomed.keys, done);
		doomed.clear();
	};

	return html`<${List} url=${url} path=${'/v1/warehouse/kv?stale=true&keys_only=true&prefix=' + encodeURIComponent(folder)}
			field="items" name="keys" of=${'keys:' + folder} columns=${columns} idOf=${idOfKey} actions=${actions}
			empty=${t`No keys here. Write a value to create one.`} />
		${doomed && html`<${Confirm} danger title=${many(doomed.keys.length, 'Delete 1 key?', 'Delete {} keys?')} verb=${t`Delete`}
			word=${doomed.keys.length > 1 ? 'delete' : ''} action=${remove} close=${() => doom(null)}
			done=${many(doomed.keys.length, '1 key was deleted.', '{} keys were deleted.')}>
			<${Names} names=${doomed.keys.map((k) => k.key)} /><p>${t`You can restore them from their history, until that is compacted.`}</p><//>`}`;
}

const mostOperations = 100; // of one transaction

// deleteKeys deletes keys as they were seen, and nothing of what has changed since. After each step, progress gets the revision
// that undoes all steps, and the number of deleted keys.
async function deleteKeys(keys, progress) {
	const binary = keys.find((k) => k.key_base64);
	if (binary) throw {detail: t`The name of ${binary.key} is binary. Delete that key with its folder, or with a client.`};

	let first = 0;
	for (let i = 0; i < keys.length; i += mostOperations) {
		const part = keys.slice(i, i + mostOperations);
		const fail = (error) => {
			throw i === 0 ? error : {...error, detail: t`The first ${num(i)} keys were deleted. The rest failed: ${error.detail}`};
		};
		const done = await call('POST', '/v1/warehouse/txn', {
			if: part.map((k) => ({key: k.key, target: 'mod_revision', number: k.mod_revision})),
			then: part.map((k) => ({delete: {key: k.key}})),
		}).catch(fail);
		if (!done.succeeded) fail({detail: t`Some of these keys have changed in the meantime and were not deleted. Review them and try again.`});

		first ||= done.revision;
		progress(first - 1, i + part.length);
	}
}

const pastRevisions = 1000, mostChanges = 1000;

// readRevisions gives the store's revision and that of its compaction. The status needs permission for all keys, and a history
// only for its own.
const readRevisions = (folder) => call('GET', folder ? `/v1/warehouse/history/${pathOf(folder)}?stale=true&limit=1&values=false` : '/v1/warehouse/status?stale=true');

// useChanges gives the latest changes below a folder, the newest first, and goes on with those to come.
function useChanges(folder) {
	const [state, set] = useState({changes: null, error: null, since: 0}), [reading] = useState({busy: false, again: false, revision: 0});

	const readNext = async () => {
		const status = await readRevisions(folder);
		if (!reading.revision || reading.revision < status.compact_revision) {
			reading.revision = Math.max(1, status.compact_revision, status.revision - pastRevisions);
			set({changes: null, error: null, since: reading.revision});
		}
		for (let more = true; more;) {
			const path = `/v1/warehouse/watch?values=false&prefix=${encodeURIComponent(folder)}&revision=${reading.revision}`;
			const next = await call('GET', path);
			set((old) => ({...old, error: null, changes: next.events.toReversed().concat(old.changes ?? []).slice(0, mostChanges)}));
			more = next.revision > reading.revision && next.revision < status.revision;
			reading.revision = next.revision;
		}
	};
	const read = async () => {
		if (reading.busy) { reading.again = true; return; }
		reading.busy = true;
		try { await readNext(); } catch (error) { set((old) => ({...old, error})); }
		reading.busy = false;
		if (reading.again) { reading.again = false; read(); }
	};

	useEffect(() => {
		read();
		return actionEnded.listen(read);
	}, []);
	useLive('keys:' + folder, read);
	return {...state, read};
}

function Changes({folder, back, done}) {
	const {changes, error, since, read} = useChanges(folder), [undone, undo] = useState(null);
	const problem = error && html`<${Problem} error=${error} retry=${read} />`;
	if (!changes) return problem || html`<div aria-busy="true"><div class="wait"></div></div>`;
	if (!changes.length) return problem || html`<p class="empty">${t`No changes since revision ${since}. New changes appear automatically.`}</p>`;

	return html`${problem}<div class="table" tabindex="0" role="group" aria-label=${t`Changes`}><table>
		<thead><tr><th>${t`Time`}</th><th>${t`Key`}</th><th>${t`Change`}</th><th>${t`Changed by`}</th>
			<th class="num">${t`Revision`}</th><th></th></tr></thead>
		<tbody aria-live="polite">${changes.map((c) => html`<${ChangeRow} key=${c.mod_revision + idOfKey(c)} ...${{c, folder, undo}} />`)}</tbody>
	</table></div>
	${changes.length === mostChanges ? html`<p class="soft">${t`Only the latest ${num(mostChanges)} changes are shown.`}</p>`
		: since > 1 && html`<p class="soft">${t`Changes up to revision ${since} are not shown.`}</p>`}
	${undone && html`<${UndoChange} change=${undone} ...${{back, done}} close=${() => undo(null)} />`}`;
}

const ChangeRow = ({c, folder, undo}) => html`<tr><td><${When} at=${c.modified} /></td>
	<td><${KeyLink} item=${c} folder=${folder} /></td>
	<td>${c.type === 'delete' ? t`deleted` : c.version === 1 ? t`created` : t`updated`}</td><td data-head=${t`Changed by`}>${c.actor}</td>
	<td class="num" data-head=${t`Revision`}>${c.mod_revision}</td>
	<td class="num">${!c.key_base64 && html`<button data-writes class="bare" aria-label=${t`Undo the change to ${c.key}`} onClick=${() => undo(c)}>
		${t`Undo …`}</button>`}</td></tr>`;
