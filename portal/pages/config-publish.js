// Publishing: first what would change, old on the left and new on the right, then for whom and when.
import {html, useState} from '../lib/preact.js';
import {Sides} from '../ui/diff.js';
import {Answer, Field} from '../ui/parts.js';
import {Review} from '../ui/review.js';
import {call, useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {itemPath, nameOf, whoGets} from './config-data.js';
import {useForce} from './config-force.js';
import {Replaces, Stale, isStale, useOtherAuthor} from './config-stale.js';

// nextHour is a time as an input wants it, in the browser's zone. It is at least five minutes away, so that it is still ahead when it is confirmed.
function nextHour() {
	const at = new Date(Date.now() + 3900_000);
	at.setMinutes(0, 0, 0);
	return new Date(at - at.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}

// publish sends what was reviewed, on condition that the value is still as it was compared with.
async function publish(at, own, text, typed, {to, time, comment, gray, endGray, secret, force}) {
	let revision = own?.revision ?? 0;
	const forced = force && {force}, content = {content: text, secret, ...forced}; // without secret, the server decides
	if (to === 'some') {
		// An edit of a stale draft is stale too. The server knows that only of a canary release that equals the draft.
		if (typed && isStale(own, 'draft')) ({revision} = await call('PUT', `${itemPath(at)}/draft?if_revision=${revision}`, content));

		const body = {...own?.review && own.draft && !typed ? {draft: true} : content, ...forced, comment, rule: ruleOf(gray)};
		return call('PUT', `${itemPath(at)}/gray/${encodeURIComponent(gray.name)}?if_revision=${revision}`, body);
	}

	// A draft on the server is published itself, so that it is gone afterwards.
	const body = {comment, ...forced};
	if (!own?.draft) Object.assign(body, content);
	else if (typed) ({revision} = await call('PUT', `${itemPath(at)}/draft?if_revision=${revision}`, content));
	if (to === 'later') body.at = new Date(time).toISOString();
	if (to !== 'all' || !endGray || !own?.gray?.length) return call('POST', `${itemPath(at)}/publish?if_revision=${revision}`, body);

	// The gray releases end in the same step, so that nobody gets anything else in between.
	const ends = own.gray.map(({name}) => ({do: 'config.gray_drop', with: {...at, name}}));
	if (force) { // which a transaction rejects
		await call('POST', `${itemPath(at)}/publish?if_revision=${revision}`, body);
		return call('POST', '/v1/txn', {steps: ends});
	}
	return call('POST', '/v1/txn', {steps: [{do: 'config.publish', with: {...at, ...body, if_revision: revision}}, ...ends]});
}

const listOf = (text) => text.split(/[\s,]+/).filter(Boolean);

// ruleOf reads what the fields of a gray release say.
export function ruleOf({percent, ips, labels}) {
	const rule = {};
	if (percent) rule.percent = Number(percent);
	if (listOf(ips).length) rule.ips = listOf(ips);
	for (const pair of listOf(labels)) {
		const [name, ...value] = pair.split('=');
		(rule.labels ??= {})[name] = [...rule.labels[name] ?? [], value.join('=')];
	}
	return rule;
}

// fieldsOf gives the fields for a rule.
export const fieldsOf = ({percent, ips = [], labels = {}}) => ({
	percent: String(percent ?? ''), ips: ips.join(', '), labels: Object.entries(labels).flatMap(([name, values]) => values.map((value) => `${name}=${value}`)).join(', '),
});

// freeName is a name that no gray release has yet: one that has it would be replaced.
const freeName = (gray = []) => ['first', 'second', 'third', ...gray.map((_, i) => `gray-${i + 4}`)].find((name) => !gray.some((g) => g.name === name));

export default function Publish({at, own, above, now, text, typed, check, done, reload, close}) {
	const [choice, set] = useState({
		to: 'all', time: nextHour(), comment: '', endGray: false, replace: false, gray: {name: freeName(own?.gray), percent: '5', ips: '', labels: ''},
	});
	const left = own?.release ? t`Current: release ${own.release.number}` : above ? t`Current: inherited from ${above.area}` : t`Current: none`;
	const verb = {all: t`Publish`, later: t`Schedule release`, some: t`Start canary release`}[choice.to];

	const breaks = check?.breaks_dependant && choice.to === 'all' && !choice.endGray, isOthers = useOtherAuthor(own);
	const undoes = choice.to !== 'some' && (isStale(own, 'draft') || Boolean(typed && own?.draft && isOthers));
	const reschedules = choice.to === 'later' && Boolean(own?.scheduled), forcing = useForce(breaks || undoes || reschedules);

	const action = (seen) => forcing.attempt((force) => publish(at, seen, text, typed, {...choice, force})).then(done, (error) => {
		if (error.code !== 'revision_mismatch') throw error;
		reload();
		throw {...error, detail: t`Nothing was published, because another user has just changed this item.`};
	});
	const replaced = choice.to === 'some' && own?.gray?.find((g) => g.name === choice.gray.name);
	return html`<${Review} title=${t`Publish this change?`} about=${html`<span class="mono">${nameOf(at)}</span>`} ...${{verb, action, close}}
		of=${own} sides=${{from: now, to: text, left, right: t`After publishing`}} blocked=${(replaced && !choice.replace) || forcing.blocked}>
		${typed && choice.to !== 'some' && html`<${Replaces} own=${own} />`}
		${own?.draft && html`<${Stale} at=${at} which="draft" />`}
		${breaks && html`<div class="note bad">${check.error}</div>`}
		${reschedules && html`<div class="note warn">${t`This replaces the release that is scheduled already.`}</div>`}${forcing.option}
		<${ForWhom} choice=${choice} set=${set} gray=${own?.gray} />
		${replaced && html`<${Replaced} ...${{at, text, choice, set}} gray=${replaced} />`}
		${(typed || !own?.draft) && html`<label class="row"><input type="checkbox" checked=${choice.secret ?? Boolean(check?.secret || own?.draft?.secret || own?.release?.secret)}
			onChange=${(e) => set({...choice, secret: e.target.checked})} />
			${t`Secret: stored encrypted; revealing it needs permission to read secrets`}</label>`}
		<${Field} name="comment" label=${t`Comment`}><input maxlength="256" placeholder=${t`Shown in the history`} value=${choice.comment}
			onInput=${(e) => set({...choice, comment: e.target.value})} /><//><//>`;
}

// StayBehind names the clients whom a release for everybody does not reach.
export const StayBehind = ({gray = []}) => gray.length > 0 && html`<div class="note warn">${gray.map((g) => html`<div>
	${t`Does not apply to clients of canary release ${html`<strong class="mono">${g.name}</strong>`}`}${g.rule && ` (${whoGets(g.rule)})`}.</div>`)}</div>`;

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
		${choice.to === 'some' && html`<${RuleFields} of=${choice.gray} change=${(next) => set({...choice, gray: next, replace: false})} />`}</fieldset>`;
}

// Replaced shows what would be lost of a gray release whose name is used once more: there is no history of them.
function Replaced({at, gray, text, choice, set}) {
	const theirs = useGet(`${itemPath(at)}?which=${encodeURIComponent('gray:' + gray.name)}`);
	return html`<div class="note warn">${t`Canary release ${html`<strong class="mono">${gray.name}</strong>`} already exists (${whoGets(gray.rule)}). Its rule and content will be replaced.`}
			${' '}${t`Choose another name to keep it.`}</div>
		<${Answer} of=${theirs}>${(d) => html`<${Sides} from=${d.content} to=${text} left=${t`Current: ${gray.name}`} right=${t`After publishing`} always />
			<label class="row"><input type="checkbox" checked=${choice.replace} onChange=${(e) => set({...choice, replace: e.target.checked})} />
				${t`Replace the canary release`}</label>`}<//>`;
}

// RuleFields name a rule, and say whom it fits. hasName is that the name stays as it is.
export function RuleFields({of, change, hasName}) {
	const field = (name) => ({value: of[name], onInput: (e) => change({...of, [name]: e.target.value})});
	return html`<div class="fields">
		${!hasName && html`<${Field} name="name" label=${t`Name`}><input class="mono" required pattern="[A-Za-z0-9_.\\-]+" maxlength="128" ...${field('name')} /><//>`}
		<${Field} name="percent" label=${t`Percentage of clients`}><input type="number" min="0.01" max="100" step="0.01" ...${field('percent')} /><//>
		<${Field} name="ips" label=${t`Addresses`}><input class="mono" placeholder="10.1.0.0/16" ...${field('ips')} /><//>
		<${Field} name="labels" label=${t`Labels`}><input class="mono" placeholder="tier=gold" ...${field('labels')} /><//>
		<p class="soft">${t`A client must match all fields that you fill in.`}</p></div>`;
}
