// The editor of one value. What is typed stays in its tab until it is saved as a draft, or published.
import {html, useState} from '../lib/preact.js';
import {escapeControls} from '../ui/diff.js';
import {Conflict, useEdit} from '../ui/edit.js';
import {useModule} from '../ui/modules.js';
import {Confirm, Problem, When} from '../ui/parts.js';
import {Review} from '../ui/review.js';
import {call, useAction, useCheck} from '../ui/server.js';
import {t} from '../ui/text.js';
import {getUnsaved} from '../ui/unsaved.js';
import {Opaque} from '../ui/values.js';
import {api, itemPath, nameOf} from './config-data.js';
import {isConflict, useForce, withWarnings} from './config-force.js';
import Publish, {SecrecyChange} from './config-publish.js';
import {Replaces, Stale, useOtherAuthor} from './config-stale.js';

const largestChecked = 500_000; // characters; longer texts are checked when they are published
const typeOf = (key, own) => own?.draft?.type ?? own?.release?.type ?? key.split('.').at(-1);
const textOf = (content) => content instanceof Opaque ? '' : content;

// isKnownPlain is true only for a published item. Until then, its author may still make it secret.
function isKnownPlain({own, isSecret}) {
	if (!own?.release || isSecret) return false;
	return ![own.release, own.draft, own.scheduled, ...own.gray ?? []].some((content) => content?.secret);
}

// useChange keeps what the user has made of an item: its text, and whether it is secret.
function useChange(at, stored) {
	const id = 'config ' + nameOf(at), {own, start} = stored;
	const secrecy = useEdit({id: 'secrecy of ' + id, value: undefined, revision: 0}); // undefined until the user chooses

	// A text that may once have been a secret does not become storable later.
	const storable = isKnownPlain(stored) && !secrecy.changed && (getUnsaved(id)?.storable ?? true);
	const edit = useEdit({id, value: start, revision: stored.version, storable});

	const isMasked = edit.value instanceof Opaque;
	const hasContent = Boolean(own?.release || own?.draft || stored.above);
	const isEdited = edit.changed || secrecy.changed && hasContent && !isMasked;
	const isChecked = (isEdited || own?.draft) && !isMasked && edit.value.length < largestChecked;
	const check = useCheck(`${api}/validate`, isChecked && {...at, content: edit.value});

	// The server also knows the secrets that an item has had, or overrides. A draft is published as it was saved.
	const isSecretByDefault = stored.isSecret || Boolean(check?.secret && (edit.changed || !own?.draft));
	const isSecret = isMasked && stored.isSecret || (secrecy.value ?? isSecretByDefault);
	const discard = () => {
		edit.discard();
		secrecy.discard();
	};

	return {
		edit, check: isChecked && check, isEdited, isSecret, discard,
		isSecrecyFixed: isMasked && stored.isSecret,
		setSecret: (secret) => secrecy.write(secret === isSecretByDefault ? undefined : secret),
		write: (text) => {
			const isMaskedAgain = start instanceof Opaque && text === '';
			edit.write(isMaskedAgain ? start : text);
			if (isMaskedAgain) secrecy.discard();
		},

		// Only the user's own choice makes a content plain. Without one, the server decides.
		content: isEdited ? {content: edit.value, secret: isSecret || secrecy.value} : undefined,

		noteSaved() {
			edit.saved();
			if (!getUnsaved(id)) secrecy.discard(); // else the user has typed on, and the choice holds for that text too
		},
	};
}

// Editing: stored is that of useStored.
export default function Editing({at, stored, reload}) {
	const editor = useModule(() => import('../ui/editor.js')), change = useChange(at, stored), [dialog, show] = useState('');
	const {own} = stored, {edit, check, isEdited} = change, saving = useAction(), otherAuthor = useOtherAuthor(own);
	const unsaved = isEdited || own?.draft, fixed = own?.read_only;
	const blocked = fixed || edit.outdated || saving.busy || check?.valid === false && !check.breaks_dependant;

	const done = (response) => {
		change.noteSaved();
		if (saving.error) saving.clear();
		reload();
		return response;
	};
	const saveDraft = (seen, force) => call('PUT', `${itemPath(at)}/draft?if_revision=${seen?.revision ?? 0}`, {...change.content, force}).then(done);
	const save = () => {
		if (otherAuthor || isConflict(saving.error ?? {})) show('draft');
		else saving.run(() => saveDraft(own).then(withWarnings), t`The draft of ${nameOf(at)} was saved.`);
	};
	const review = () => { if (unsaved && !blocked) show('publish'); };
	const close = () => show('');

	return html`<div class="row tools"><span class="soft"><${State} ...${{own, isEdited}} /></span>
			<span class="push row">
				${!fixed && html`<label data-writes><input type="checkbox" checked=${change.isSecret} disabled=${change.isSecrecyFixed}
					onChange=${(e) => change.setSecret(e.target.checked)} />${t`Store as a secret`}</label>`}
				${isEdited && html`<button class="bare" onClick=${change.discard}>${t`Discard`}</button>
					<button data-writes disabled=${blocked} onClick=${save}>${t`Save as draft`}</button>`}
				${!isEdited && own?.draft && html`<button data-writes class="bare" onClick=${() => show('discard')}>${t`Discard draft …`}</button>`}
				${unsaved && html`<button data-writes class="main" disabled=${blocked} onClick=${review}>${t`Review and publish …`}</button>`}</span></div>
		${saving.error && html`<${Problem} error=${saving.error} />`}
		${!dialog && !saving.busy && html`<${Conflict} edit=${edit} />`}
		${isEdited && html`<${SecrecyChange} ...${{stored, change}} /><${Replaces} own=${own} />`}
		${own?.draft && html`<${Stale} at=${at} which="draft" />`}
		${editor ? html`<${editor.default} key=${`${edit.key} ${fixed}`} value=${textOf(edit.value)}
			language=${editor.languageOf('.' + typeOf(at.key, own), textOf(stored.start))}
			label=${t`Content of ${at.key}`} change=${fixed ? undefined : change.write} save=${review} />` : html`<div class="wait"></div>`}
		<${Verdict} check=${check} />
		${dialog === 'publish' && html`<${Publish} ...${{at, stored, change, reload, done, close}} />`}
		${dialog === 'draft' && html`<${ReplaceDraft} ...${{at, stored, close}} text=${edit.value} save=${saveDraft} />`}
		${dialog === 'discard' && html`<${Discard} ...${{at, own, reload, close}} />`}`;
}

// ReplaceDraft shows what another user has drafted, which no history keeps.
function ReplaceDraft({at, stored: {own, start}, text, save, close}) {
	const forcing = useForce(true), action = (seen) => forcing.attempt((force) => save(seen, force));
	return html`<${Review} title=${t`Save as the draft?`} verb=${t`Save as draft`} done=${t`The draft of ${nameOf(at)} was saved.`}
		action=${action} close=${close} of=${own} blocked=${forcing.blocked}
		sides=${{from: start, to: text, left: own?.draft ? t`Draft` : t`Current`, right: t`Your changes`}}><${Replaces} own=${own} />${forcing.option}<//>`;
}

// State says whose text stands in the editor.
function State({own, isEdited}) {
	if (own?.read_only) return t`Read-only. You can change this in the item's settings.`;
	if (isEdited) return t`Unsaved changes`;
	if (own?.draft) return t`Draft by ${own.draft.actor}, ${html`<${When} at=${own.draft.time} />`}`;
	return t`Clients do not see your changes until you publish them.`;
}

function Discard({at, own: now, reload, close}) {
	const [own] = useState(now), discard = () => call('DELETE', `${itemPath(at)}/draft?if_revision=${own.revision}`).then(reload); // as one saw it
	return html`<${Confirm} danger title=${t`Discard the draft?`} verb=${t`Discard`} done=${t`The draft of ${nameOf(at)} was discarded.`}
		action=${discard} close=${close}>
		<p>${t`The draft of ${nameOf(at)} by ${own.draft.actor} is deleted, and no history keeps it.`}</p>
		<p class="soft">${t`The published configuration does not change.`}</p><//>`;
}

// Verdict is what the server says of the text: the place of a mistake, references that lead nowhere, and what clients would get.
const Verdict = ({check}) => check && html`
	${check.error && html`<div class="note bad" role="alert">${check.error.replace(/^content: /, '')}</div>`}
	${check.problems?.map((problem) => html`<div class="note warn">${problem}</div>`)}
	${check.resolved && html`<details class="resolved"><summary>${t`Preview with references resolved`}</summary>
		<pre class="mono">${escapeControls(check.resolved)}</pre></details>`}`;
