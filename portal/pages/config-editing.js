// The editor of one value. What is typed stays in the browser until it is saved as a draft, or published.
import {html, useLayoutEffect, useState} from '../lib/preact.js';
import {draft} from '../ui/address.js';
import {escapeControls} from '../ui/diff.js';
import {useModule} from '../ui/modules.js';
import {Confirm, Problem, When} from '../ui/parts.js';
import {Review} from '../ui/review.js';
import {call, useAction, useCheck} from '../ui/server.js';
import {t} from '../ui/text.js';
import {api, itemPath, nameOf} from './config-data.js';
import {isConflict, useForce} from './config-force.js';
import Publish from './config-publish.js';
import {Replaces, Stale} from './config-stale.js';

const largestChecked = 500_000; // characters; longer texts are checked when they are published
const typeOf = (key, own) => own?.draft?.type ?? own?.release?.type ?? key.split('.').at(-1);
const revisionOf = (own) => own?.revision ?? 0;

// useTyped keeps what somebody has typed, and over which revision. round counts the texts that came from elsewhere: each
// makes a new editor.
function useTyped(at, own, start) {
	const id = 'config ' + nameOf(at), [typed, set] = useState(() => draft.get(id)), [round, startRound] = useState(0);
	const write = (text) => {
		const next = text === start ? null : {text, base: typed?.base ?? revisionOf(own)};
		draft.set(id, next);
		set(next);
	};
	const clear = () => {
		draft.set(id, null);
		set(null);
		startRound((n) => n + 1);
	};

	useLayoutEffect(() => {
		if (typed?.text === start) clear(); // saved
		else if (!typed) startRound((n) => n + 1); // changed elsewhere
	}, [start]);
	return {typed, write, clear, round};
}

// Editing: now is what clients get, start what the editor begins with: the draft, if there is one.
export default function Editing({at, own, above, now, start, reload}) {
	const editor = useModule(() => import('../ui/editor.js')), {typed, write, clear, round} = useTyped(at, own, start), [dialog, show] = useState('');
	const text = typed?.text ?? start, unsaved = typed || own?.draft, fixed = own?.read_only, saving = useAction();
	const check = useCheck(`${api}/validate`, unsaved && text.length < largestChecked && {...at, content: text}), wrong = check?.valid === false && !check.breaks_dependant;

	const done = () => { clear(); reload(); };
	const stale = typed && typed.base !== revisionOf(own);
	const saveDraft = (seen, force) => call('PUT', `${itemPath(at)}/draft?if_revision=${revisionOf(seen)}`, {content: text, force}).then(done);
	const saveOrAsk = () => saveDraft(own).catch((error) => {
		if (!isConflict(error)) throw error;
		show('replace');
	});
	const review = () => { if (unsaved && !fixed && !wrong) show('publish'); };
	const close = () => show('');
	return html`<div class="row tools"><span class="soft"><${State} ...${{own, typed}} /></span>
			${unsaved && html`<span class="push row">
				<button data-writes=${typed ? undefined : true} class="bare" onClick=${() => typed ? clear() : show('discard')}>${t`Discard`}</button>
				${typed && html`<button data-writes disabled=${saving.busy || wrong} onClick=${() => stale ? show('draft') : saving.run(saveOrAsk)}>${t`Save as draft`}</button>`}
				<button data-writes class="main" disabled=${wrong || fixed} onClick=${review}>${t`Review and publish …`}</button></span>`}</div>
		${saving.error && html`<${Problem} error=${saving.error} />`}
		${stale && html`<div class="note warn">
			${t`This item changed while you were editing. The review compares your text with the latest version.`}
			<button class="bare" onClick=${review}>${t`Review`}</button></div>`}
		${typed && html`<${Replaces} own=${own} />`}
		${own?.draft && html`<${Stale} at=${at} which="draft" />`}
		${editor ? html`<${editor.default} key=${round} value=${text} language=${editor.languageOf('.' + typeOf(at.key, own), start)}
			label=${t`Content of ${at.key}`} change=${fixed ? undefined : write} save=${review} />` : html`<div class="wait"></div>`}
		<${Verdict} check=${unsaved && check} />
		${dialog === 'publish' && html`<${Publish} ...${{at, own, above, now, text, typed, check, reload, done, close}} />`}
		${['draft', 'replace'].includes(dialog) && html`<${SaveDraft} ...${{own, start, text, close}} save=${saveDraft} conflicts=${dialog === 'replace'} />`}
		${dialog === 'discard' && html`<${Discard} ...${{at, own, done, close}} />`}`;
}

function SaveDraft({own, start, text, save, conflicts, close}) {
	const forcing = useForce(conflicts), action = (seen) => forcing.attempt((force) => save(seen, force));
	return html`<${Review} title=${t`Save as the draft?`} verb=${t`Save as draft`} action=${action} close=${close} of=${own} blocked=${forcing.blocked}
		sides=${{from: start, to: text, left: own?.draft ? t`Draft` : t`Current`, right: t`Your changes`}}><${Replaces} own=${own} />${forcing.option}<//>`;
}

// State says whose text stands in the editor.
function State({own, typed}) {
	if (own?.read_only) return t`Read-only. You can change this in the item's settings.`;
	if (typed) return t`Unsaved changes`;
	if (own?.draft) return t`Draft by ${own.draft.actor}, ${html`<${When} at=${own.draft.time} />`}`;
	return t`Clients do not see your changes until you publish them.`;
}

function Discard({at, own, done, close}) {
	const [{revision}] = useState(own), discard = () => call('DELETE', `${itemPath(at)}/draft?if_revision=${revision}`).then(done); // as one saw it
	return html`<${Confirm} danger title=${t`Discard the draft?`} verb=${t`Discard`} action=${discard} close=${close}>
		<p class="soft">${t`The published configuration does not change.`}</p><${Replaces} own=${own} /><//>`;
}

// Verdict is what the server says of the text: the place of a mistake, references that lead nowhere, and what clients would get.
const Verdict = ({check}) => check && html`
	${check.error && html`<div class="note bad" role="alert">${check.error.replace(/^content: /, '')}</div>`}
	${check.problems?.map((problem) => html`<div class="note warn">${problem}</div>`)}
	${check.resolved && html`<details class="resolved"><summary>${t`Preview with references resolved`}</summary>
		<pre class="mono">${escapeControls(check.resolved)}</pre></details>`}`;
