// Publishing: first what would change, old on the left and new on the right, then for whom and when.
import {html, useState} from '../lib/preact.js';
import {Sides} from '../ui/diff.js';
import {Answer, Field} from '../ui/parts.js';
import {Review} from '../ui/review.js';
import {many, moment, t} from '../ui/text.js';
import {nameOf, whoGets} from './config-data.js';
import {HoldsSchedule, StayBehind} from './config-effects.js';
import {useForce} from './config-force.js';
import {hasDraft, release} from './config-release.js';
import {RuleFields, RuleName} from './config-rule.js';
import {Stale, isStale, useOtherAuthor} from './config-stale.js';
import {contentOf, contentPath, useAtRevision} from './config-stored.js';

// nextHour is a time as an input wants it, in the browser's zone. It is at least five minutes away, so that it is still ahead when it is confirmed.
function nextHour() {
	const at = new Date(Date.now() + 3900_000);
	at.setMinutes(0, 0, 0);
	return new Date(at - at.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}

// freeName is a name that no gray release has yet: one that has it would be replaced.
const freeName = (gray = []) => ['first', 'second', 'third', ...gray.map((_, i) => `gray-${i + 4}`)].find((name) => !gray.some((g) => g.name === name));

function confirmationOf(at, {to, time, name}) {
	if (to === 'later') return t`${nameOf(at)} is scheduled for ${time && moment(time)}.`;
	if (to === 'some') return t`Canary release ${name} of ${nameOf(at)} has started.`;
	return t`${nameOf(at)} was published.`;
}

// Publish: stored is that of useStored, and change what the user has made of it in the editor.
export default function Publish({at, stored, change, done, reload, close}) {
	const {own, above} = stored, {check, content} = change, text = change.edit.value;
	const [choice, set] = useState({
		to: 'all', time: nextHour(), comment: '', endGray: false, replace: null, name: freeName(own?.gray), rule: {percent: 5},
	});
	const left = own?.release ? t`Current: release ${own.release.number}` : above ? t`Current: inherited from ${above.area}` : t`Current: none`;
	const verb = {all: t`Publish`, later: t`Schedule release`, some: t`Start canary release`}[choice.to];

	const breaks = check?.breaks_dependant && choice.to === 'all' && !choice.endGray, isOthers = useOtherAuthor(own);
	const replacesDraft = Boolean(content) && hasDraft(own), undoes = isStale(own, 'draft') || Boolean(replacesDraft && isOthers);
	const reschedules = choice.to === 'later' && Boolean(own?.scheduled), forcing = useForce(breaks || undoes || reschedules);

	const action = (seen) => forcing.attempt((force) => release(at, seen, content, choice, force)).then(done, (error) => {
		if (error.code !== 'revision_mismatch') throw error;
		reload();
		throw {...error, detail: t`Nothing was published, because another user has just changed this item.`};
	});
	const replaced = choice.to === 'some' && own?.gray?.find((g) => g.name === choice.name);
	const isGone = !content && !own?.draft; // somebody else has published or discarded the draft
	const blocked = isGone || (replaced && choice.replace !== replaced.revision) || forcing.blocked;
	return html`<${Review} title=${t`Publish this change?`} about=${html`<span class="mono">${nameOf(at)}</span>`} ...${{verb, action, blocked, close}}
		done=${confirmationOf(at, choice)} of=${own} sides=${{from: stored.live, to: text, left, right: t`After publishing`}}>
		${replacesDraft && html`<${ReplacedDraft} stored=${stored} text=${text} />`}
		${own?.draft && html`<${Stale} at=${at} which="draft" />`}
		${breaks && html`<div class="note bad">${check.error}</div>`}
		${reschedules && html`<div class="note warn">${t`This replaces the release that is scheduled for ${moment(own.scheduled.at)}.`}</div>`}
		${choice.to === 'all' && html`<${HoldsSchedule} item=${own} />`}${forcing.option}
		<${ForWhom} choice=${choice} set=${set} gray=${own?.gray} />
		${choice.to === 'some' && !content && html`<p class="soft">${t`The draft becomes the canary release.`}</p>`}
		${replaced && html`<${Replaced} ...${{own, text, choice, set}} gray=${replaced} />`}
		<label class="row"><input type="checkbox" checked=${change.isSecret} disabled=${change.isSecrecyFixed}
			onChange=${(e) => change.setSecret(e.target.checked)} />
			${t`Secret: stored encrypted; revealing it needs permission to read secrets`}</label>
		<${SecrecyChange} stored=${stored} change=${change} />
		<${Field} name="comment" label=${t`Comment`}><input maxlength="256" placeholder=${t`Shown in the history`} value=${choice.comment}
			onInput=${(e) => set({...choice, comment: e.target.value})} /><//><//>`;
}

// SecrecyChange says what no comparison of two texts shows.
export function SecrecyChange({stored: {own, above, isSecret}, change}) {
	const wasSecret = isSecret || (own?.release ?? above)?.secret;
	if (wasSecret && !change.isSecret) {
		return html`<div class="note warn">${t`The new value is not secret: everybody who may read this item can see it.`}</div>`;
	}
	return own?.release && !own.release.secret && change.isSecret && html`<div class="note">${t`The item becomes secret, and so do its earlier releases.`}</div>`;
}

// ReplacedDraft shows the saved draft that ends with a release of another text. No history keeps it.
const ReplacedDraft = ({stored: {own, start}, text}) => text !== start && html`
	<div class="note warn">${t`The saved draft is discarded. It was written by ${own.draft.actor}.`}</div>
	<${Sides} from=${start} to=${text} left=${t`Saved draft`} right=${t`After publishing`} />`;

function ForWhom({choice, set, gray}) {
	const option = (to, text) => html`<label>
		<input type="radio" name="to" checked=${choice.to === to} onChange=${() => set({...choice, to})} />${text}</label>`;
	return html`<fieldset class="choices"><legend>${t`Publish to`}</legend>
		${option('all', t`All clients, now`)}
		${choice.to === 'all' && gray?.length > 0 && html`<label class="under">
			<input type="checkbox" checked=${choice.endGray} onChange=${(e) => set({...choice, endGray: e.target.checked})} />
			${many(gray.length, 'End the canary release, so that its clients also receive this', 'End the {} canary releases, so that their clients also receive this')}</label>
			${!choice.endGray && html`<${StayBehind} gray=${gray} />`}`}
		${option('later', t`All clients, at a scheduled time`)}
		${choice.to === 'later' && html`<input type="datetime-local" aria-label=${t`Time`} required value=${choice.time}
			onInput=${(e) => set({...choice, time: e.target.value})} /><${StayBehind} gray=${gray} />`}
		${option('some', t`Some clients (canary release)`)}
		${choice.to === 'some' && html`<${RuleFields} rule=${choice.rule} set=${(rule) => set({...choice, rule})}>
			<${RuleName} name=${choice.name} set=${(name) => set({...choice, name, replace: null})} /><//>`}</fieldset>`;
}

// Replaced shows what would be lost of a gray release whose name is used once more: there is no history of them.
function Replaced({own, gray, text, choice, set}) {
	const theirs = useAtRevision(contentPath(own, 'gray:' + gray.name), gray.revision);
	return html`<div class="note warn">${t`Canary release ${html`<strong class="mono">${gray.name}</strong>`} already exists (${whoGets(gray.rule)}). Its rule and content will be replaced.`}
			${' '}${t`Choose another name to keep it.`}</div>
		<${Answer} of=${theirs}>${(d) => html`<${Sides} from=${contentOf(d, gray.hash)} to=${text} left=${t`Current: ${gray.name}`} right=${t`After publishing`} always />
			<label class="row"><input type="checkbox" checked=${choice.replace === gray.revision}
				onChange=${(e) => set({...choice, replace: e.target.checked && gray.revision})} />
				${t`Replace the canary release`}</label>`}<//>`;
}
