// One key: its value in an editor, and all that it has been.
import {html, useLayoutEffect, useMemo, useState} from '../lib/preact.js';
import {pathOf, setQuery} from '../ui/address.js';
import {Diff} from '../ui/diff.js';
import {useModule} from '../ui/modules.js';
import {Answer, Badge, Confirm, Dialog, Problem, When, useSeen} from '../ui/parts.js';
import {Review as ReviewSides} from '../ui/review.js';
import {useAllowed} from '../ui/rights.js';
import {call, useAction, useCheck, useGet} from '../ui/server.js';
import {bytes, t} from '../ui/text.js';
import {Binary, bytesOf, decodeValue} from '../ui/values.js';
import {CopyDialog, putKey, saveFile} from './keys-actions.js';
import {useKeyEdit} from './keys-edits.js';
import {LeaseEnd, Lifetime} from './keys-lease.js';
import {addressOf} from './keys-tree.js';

const largestChecked = 500_000; // characters
const unborn = {deleted: true, mod_revision: 0}; // any address is a key: who writes a value there creates it

export function KeyPage({name, url}) {
	const path = `/v1/warehouse/history/${pathOf(name)}`, newest = useGet(path + '?stale=true&limit=1', {of: 'keys:' + name});
	return html`<${Path} name=${name} /><${Answer} of=${newest}>${(d) => html`
		<${Value} name=${name} now=${d.versions[0] ?? unborn} path=${path} old=${Number(url.searchParams.get('revision'))} reload=${newest.reload} />`}<//>`;
}

// Path shows where a key or folder stands, each folder as a link.
export function Path({name}) {
	const parts = name.replace(/\/$/, '').split('/'), last = parts.pop();
	const linkTo = (i) => addressOf(parts.slice(0, i + 1).join('/') + '/', true);
	return html`<div class="path soft"><a href="/portal/keys">${t`Keys`}</a>
			${parts.map((part, i) => html` / <a href=${linkTo(i)}>${part || '/'}</a>`)}</div>
		<h1 class="mono name" title=${name}>${last || name}${name.endsWith('/') && last && '/'}</h1>`;
}

// Value: old is the revision beside which the present value is shown, 0 for none.
function Value({name, now, path, old, reload}) {
	const stored = useMemo(() => decodeValue(now.value), [now.mod_revision]), mine = useKeyEdit(name, now, stored);
	const may = {write: useAllowed('write', 'key/' + name), delete: useAllowed('delete', 'key/' + name)};
	const compare = (revision) => setQuery({revision: revision && String(revision)}, false), [asked, setAsked] = useState(null), create = useAction();
	const ask = (what) => setAsked(what && {what, now}), close = () => setAsked(null); // a question is about what one saw

	const done = () => { setAsked((open) => open === asked ? null : open); reload(); }; // a late response leaves a newer dialog open
	useLayoutEffect(() => { if (!mine.changed && asked?.what === 'review') close(); }, [mine.changed]);
	const save = async (over) => {
		await putKey(name, over, mine.value);
		mine.saved();
	};
	const isNew = now.deleted && !mine.overtaken; // there is nothing to compare with
	const review = async () => {
		if (!isNew) {
			if (mine.changed) ask('review');
		} else if (await create.run(() => save(now), t`The key was created.`)) {
			done();
		}
	};

	return html`<div class="row facts"><${Facts} now=${now} /><span class="push row">
			${mine.changed && html`<${Badge} is="accent">${t`draft`}<//><button class="bare" onClick=${mine.discard}>${t`Discard`}</button>`}
			${may.write && (mine.changed || now.deleted) && html`<button data-writes class="main" disabled=${create.busy} onClick=${review}>
				${isNew ? t`Create` : t`Review and save`}</button>`}</span></div>
		${create.error && html`<${Problem} error=${create.error} />`}
		${mine.overtaken && html`<div class="note warn">
			${now.deleted ? t`${now.actor ?? t`Somebody`} deleted this key while you were editing.` : t`${now.actor} changed this key while you were editing.`}
			${' '}${t`You will see both changes before you save.`}</div>`}

		<div class="value"><div>
				${old ? html`<${Compared} key=${old} ...${{name, now, stored, old}} mayRestore=${may.write} back=${() => compare(0)} />`
					: mine.value instanceof Binary ? html`<p class="empty">${t`Binary value, ${bytes(mine.value.blob.size)}. You can download it or replace it with a file.`}</p>`
					: html`<${Editor} key=${mine.key + ' ' + may.write} name=${name} value=${mine.value} change=${may.write && mine.write} save=${may.write ? review : undefined} />`}
				<${Actions} name=${name} now=${now} may=${may} ask=${ask} /></div>
			<${History} name=${name} path=${path} now=${now} old=${old} compare=${compare} /></div>
		${asked?.what === 'review' && mine.changed && html`<${Review} ...${{name, now, stored, mine, save, done, close}} />`}
		${asked?.what === 'life' && html`<${Lifetime} name=${name} now=${now} close=${done} />`}
		${asked && html`<${Question} asked=${asked.what} name=${name} now=${asked.now} hasEdit=${mine.changed} done=${done} close=${close} />`}`;
}

// Question is what the actions ask before they act.
function Question({asked, name, now, hasEdit, done, close}) {
	if (asked === 'copy' || asked === 'move') return html`<${CopyDialog} from=${name} move=${asked === 'move'} close=${close} />`;

	const subject = html`<p class="mono soft name">${name}</p>${hasEdit && html`<p>${t`Your unsaved text stays in the editor.`}</p>`}`;
	if (asked instanceof File) {
		return html`<${Confirm} title=${now.deleted ? t`Create the key from ${asked.name}?` : t`Replace the value with ${asked.name}?`}
			verb=${now.deleted ? t`Create` : t`Replace`} done=${t`The file was uploaded.`} close=${done} action=${() => putKey(name, now, asked)}>
			${subject}<p>${t`File size: ${bytes(asked.size)}.`} ${!now.deleted && t`The current value is kept in the history.`}</p><//>`;
	}
	if (asked !== 'delete') return null;

	const remove = () => call('DELETE', `/v1/warehouse/kv/${pathOf(name)}?if_revision=${now.mod_revision}`);
	return html`<${Confirm} danger title=${t`Delete this key?`} verb=${t`Delete`} done=${t`The key was deleted.`} close=${done} action=${remove}>
		${subject}<p>${t`You can restore it from its history, until that is compacted.`}</p><//>`;
}

function Facts({now}) {
	if (now === unborn) return html`<span class="soft">${t`This key does not exist. Enter a value to create it.`}</span>`;

	const when = html`<${When} at=${now.modified} />`;
	return html`<span class="soft">${now.deleted ? t`deleted ${when} by ${now.actor}` : t`changed ${when} by ${now.actor}`}
		${' · '}${t`revision ${now.mod_revision}`}</span>${now.lease && html`<${LeaseEnd} id=${now.lease} />`}`;
}

// Editor loads the real one when the first value is shown.
function Editor({name, value, change, save}) {
	const loaded = useModule(() => import('../ui/editor.js')), first = useMemo(() => value, []);
	if (!loaded) return html`<div class="editor"><div class="wait"></div></div>`;

	const language = loaded.languageOf(name, first);
	return html`<${loaded.default} value=${first} language=${language} label=${t`Value`} change=${change} save=${save} />`;
}

function Actions({name, now, may, ask}) {
	const pick = (e) => { if (e.target.files[0]) ask(e.target.files[0]); e.target.value = ''; };
	const download = () => saveFile(name.split('/').at(-1) || 'value', bytesOf(now.value));
	return html`<div class="row actions">
		${!now.deleted && html`${may.delete && html`<button data-writes class="bare" onClick=${() => ask('move')}>${t`Rename …`}</button>`}
			<button data-writes class="bare" onClick=${() => ask('copy')}>${t`Copy …`}</button>
			${may.write && html`<button data-writes class="bare" onClick=${() => ask('life')}>${t`Expiry …`}</button>`}
			<button class="bare" onClick=${download}>${t`Download`}</button>`}
		${may.write && html`<label data-writes class="bare button">${t`Upload …`}<input type="file" class="hidden" onChange=${pick} /></label>`}
		${!now.deleted && may.delete && html`<button data-writes class="bare danger" onClick=${() => ask('delete')}>${t`Delete …`}</button>`}</div>`;
}

// Review shows what a save would change, and first what somebody else has changed since the draft was begun. It saves over
// exactly the version that it shows: when another one comes, that is shown first.
function Review({name, now, stored, mine, save, done, close}) {
	const [seen, hasNewer, look] = useSeen({now, stored, overtaken: mine.overtaken}, now.mod_revision), {busy, error, run, clear} = useAction();
	const submit = async () => { if (await run(() => save(seen.now), t`The key was saved.`)) done(); };
	const isOld = hasNewer && !busy; // what the save itself does is no news

	return html`<${Dialog} label=${t`Review`} close=${close}><h1>${t`Save this change?`}</h1><p class="mono soft name">${name}</p>
		<${Mistake} name=${name} text=${mine.value} />
		${seen.overtaken && html`<${Meanwhile} now=${seen.now} from=${mine.base} to=${seen.stored} />`}
		<${Diff} from=${seen.stored} to=${mine.value} />${error && html`<${Problem} error=${error} />`}
		<p class="row ends">${isOld && html`<span role="status"><${Badge} is="warn">${t`${now.actor} has just changed it`}<//></span>`}
			<button onClick=${close}>${t`Continue editing`}</button>
			${isOld ? html`<button key="look" class="main" onClick=${() => { clear(); look(); }}>${t`Review the latest version`}</button>`
				: html`<button data-writes key="save" class="main" autofocus disabled=${busy} onClick=${submit}>${t`Save`}</button>`}</p><//>`;
}

// Meanwhile shows what somebody else did after the draft was begun.
function Meanwhile({now, from, to}) {
	const when = html`<${When} at=${now.modified} />`;
	return html`${now !== unborn && html`<div class="note warn">${now.deleted ? t`${now.actor} deleted it ${when}, while you were editing.`
			: t`${now.actor} changed it ${when}, while you were editing.`}</div>`}
		<h2>${t`Their changes`}</h2><${Diff} from=${from} to=${to} /><h2>${t`Your changes`}</h2>`;
}

// Mistake warns of a text that its own language would refuse. It may be saved all the same.
function Mistake({name, text}) {
	const type = {json: 'json', yaml: 'yaml', yml: 'yaml', toml: 'toml'}[name.split('.').at(-1).toLowerCase()];
	const checked = type && text && text.length < largestChecked;
	const found = useCheck('/v1/warehouse/config/validate', checked && {content: text, content_type: type});
	return found?.error && html`<div class="note warn">${t`This is not valid ${type.toUpperCase()}: ${found.error}`}</div>`;
}

// Compared shows an older version beside the present one. Restoring it does not go through the editor, which cannot hold a
// binary value, and may have an unsaved text.
function Compared({name, now, stored, old, mayRestore, back}) {
	const then = useGet(`/v1/warehouse/kv/${pathOf(name)}?stale=true&revision=${old}`, {once: true}), [isAsked, ask] = useState(false);
	const value = useMemo(() => decodeValue(then.data?.value), [then.data]);
	const restore = (seen) => putKey(name, seen.now, value).then(back);
	const sides = {from: stored, to: value, left: now.deleted ? t`deleted` : t`Current`, right: t`Revision ${old}`};

	return html`<div class="row"><h2>${t`Changes since revision ${old}`}</h2>
			<button class="bare push" onClick=${back}>${t`Back to the value`}</button>
			${then.data && mayRestore && html`<button data-writes onClick=${() => ask(true)}>${t`Restore …`}</button>`}</div>
		${then.error?.status === 404 ? html`<p class="empty">${t`The key was deleted at that revision.`}</p>`
			: html`<${Answer} of=${then}>${() => html`<${Diff} from=${value} to=${stored} />`}<//>`}
		${isAsked && html`<${ReviewSides} title=${t`Restore revision ${old}?`} about=${name} sides=${sides} of=${{now, revision: now.mod_revision}}
			verb=${t`Save`} done=${t`Revision ${old} was restored.`} action=${restore} close=${() => ask(false)} />`}`;
}

function History({name, path, now, old, compare}) {
	const past = useGet(path + '?stale=true&limit=50&values=false', {of: 'keys:' + name});
	const [loaded, add] = useState(null), {busy, run} = useAction();
	if (past.error && !past.data) return html`<div><${Problem} error=${past.error} retry=${past.reload} /></div>`;
	if (now === unborn || !past.data?.versions.length) return html`<div></div>`; // it may come later than the value

	const oldest = past.data.versions.at(-1).mod_revision;
	const older = loaded?.versions[0].mod_revision >= oldest ? loaded : {versions: [], more: true}; // else the list would have a gap
	const versions = past.data.versions.concat(older.versions.filter((v) => v.mod_revision < oldest));
	const readOlder = async () => {
		const next = await run(() => call('GET', `${path}?stale=true&limit=50&values=false&before=${versions.at(-1).mod_revision}`));
		if (next) add({versions: versions.concat(next.versions), more: next.more});
	};
	return html`<div><h2>${t`History`}</h2><ol class="past">${versions.map((v, i) => html`<li key=${v.mod_revision}>
			<button aria-pressed=${old ? old === v.mod_revision : !i} onClick=${() => compare(i ? v.mod_revision : 0)}>
				<div>${i ? t`Revision ${v.mod_revision}` : t`Current`}${v.deleted && ' · ' + t`deleted`}</div>
				<div class="soft"><${When} at=${v.modified} /> · ${v.actor}</div></button></li>`)}</ol>
		${past.data.more && older.more && html`<button class="bare" disabled=${busy} onClick=${readOlder}>${t`Load older revisions`}</button>`}</div>`;
}
