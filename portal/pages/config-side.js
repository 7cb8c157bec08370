// Beside the editor: what the value was, who gets something else, what is to come, and what the editor doesn't show.
import {html, useState} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {useEdit} from '../ui/edit.js';
import {Confirm, Form, Problem, When} from '../ui/parts.js';
import {Review} from '../ui/review.js';
import {call, useGet} from '../ui/server.js';
import {bytes, many, moment, num, t, translate} from '../ui/text.js';
import {api, itemPath, nameOf, whoGets} from './config-data.js';
import {DeletionEffects, HoldsSchedule, StayBehind, losesSchedule} from './config-effects.js';
import {useForce} from './config-force.js';
import {RuleFields} from './config-rule.js';
import {ItemSettings} from './config-settings.js';
import {Replaces, Stale, isStale, useOtherAuthor} from './config-stale.js';
import {NotLoaded, useComparison} from './config-stored.js';

const compare = (left, right) => setQuery({left, right}, false);

export default function Side({at, item, own, reload}) {
	return html`<div class="side">
		${own?.scheduled && html`<${ToCome} ...${{at, reload}} own=${item} />`}
		${own?.gray?.map((g) => html`<${Gray} key=${g.name} ...${{at, own, gray: g, reload}} />`)}
		${item && html`<${History} ...${{at, item, own}} />`}
		${own && html`<${About} ...${{at, own, reload}} />`}</div>`;
}

function ToCome({at, own, reload}) {
	const {at: time, actor, comment} = own.scheduled, [asked, ask] = useState(null); // about which version
	return html`<div><h2>${t`Scheduled`}</h2><p>${moment(time)}</p><p class="soft">${actor}${comment && `: “${comment}”`}</p>
		<${Stale} at=${at} which="scheduled" />
		${isStale(own, 'scheduled') && html`<p class="soft">${t`It waits until you replace or cancel it.`}</p>`}
		<p class="row"><button class="bare" onClick=${() => compare(own.release ? 'release' : 'nothing', 'scheduled')}>${t`Compare`}</button>
			<button data-writes class="bare" onClick=${() => ask(own)}>${t`Cancel release …`}</button></p>
		${asked && html`<${Unschedule} ...${{at, reload}} own=${asked} close=${() => ask(null)} />`}</div>`;
}

function Unschedule({at, own, reload, close}) {
	const forcing = useForce(), cancel = (force) => call('DELETE', `${itemPath(at)}/schedule?if_revision=${own.revision}&force=${force}`);
	return html`<${Confirm} title=${t`Cancel this scheduled release?`} verb=${t`Cancel release`} done=${t`The scheduled release of ${nameOf(at)} was cancelled.`}
		action=${() => forcing.attempt(cancel).finally(reload)} close=${close}>
		<p>${t`${nameOf(at)} will not be published on ${moment(own.scheduled.at)}.`}</p>
		<p class="soft">${own.draft ? t`The item keeps its draft, so the scheduled content is deleted.` : t`The scheduled content becomes the draft.`}</p>
		${forcing.option}<//>`;
}

function About({at, own, reload}) {
	const [asked, ask] = useState(null), close = () => ask(null), show = (dialog) => ask({dialog, own}); // about which version
	const withdraw = () => call('DELETE', `${itemPath(at)}/draft?if_revision=${asked.own.revision}`).then(reload);
	const needsDraft = own.review && !own.deletion && (own.release || own.gray?.length);
	return html`<div><h2>${t`Details`}</h2>
		<p class="soft">${own.release && `${own.release.type}${own.release.secret ? '' : ', ' + bytes(own.release.size)}. `}
			${own.schema ? t`Validated by a schema.` : t`No schema.`}</p>
		<p class="row"><button class="bare" onClick=${() => show('settings')}>${t`Settings …`}</button>
			<button data-writes class="bare" onClick=${() => show(needsDraft ? 'draft' : 'delete')} disabled=${own.read_only}>${t`Delete …`}</button>
			${own.deletion && html`<button data-writes class="bare" onClick=${() => show('withdraw')}>${t`Discard draft …`}</button>`}</p>
		${asked?.dialog === 'draft' && html`<${DraftDeletion} ...${{at, reload, close}} own=${asked.own} />`}
		${asked?.dialog === 'withdraw' && html`<${Confirm} title=${t`Discard the draft?`} verb=${t`Discard`} action=${withdraw} close=${close}
			done=${t`The draft of ${nameOf(at)} was discarded.`}>
			<p>${t`The deletion of ${nameOf(at)} that ${asked.own.deletion.actor} has drafted is withdrawn. The item stays.`}</p><//>`}
		${asked?.dialog === 'settings' && html`<${ItemSettings} ...${{at, own, reload, close}} />`}
		${asked?.dialog === 'delete' && html`<${Delete} ...${{at, reload, close}} own=${asked.own} />`}</div>`;
}

function DraftDeletion({at, own, reload, close}) {
	const forcing = useForce(Boolean(useOtherAuthor(own)));
	const send = (force) => call('PUT', `${itemPath(at)}/draft/deletion?if_revision=${own.revision}&force=${force}`, {});
	return html`<${Confirm} title=${t`Draft the deletion?`} verb=${t`Save as draft`} action=${() => forcing.attempt(send).finally(reload)}
		done=${t`The deletion of ${nameOf(at)} was drafted.`} ready=${!forcing.blocked} close=${close}>
		<p class="mono">${nameOf(at)}</p>
		<p class="soft">${t`This replaces the item's draft. Clients receive the item until another user deletes it.`}</p>
		<${Replaces} own=${own} />${forcing.option}<//>`;
}

function Delete({at, own, reload, close}) {
	const forcing = useForce(losesSchedule(own)), remove = (force) => call('DELETE', `${itemPath(at)}?if_revision=${own.revision}&force=${force}`);
	return html`<${Confirm} danger title=${t`Delete this item in ${at.area}?`} verb=${t`Delete`} done=${t`${nameOf(at)} was deleted.`}
		action=${() => forcing.attempt(remove).finally(reload)} ready=${!forcing.blocked} close=${close}>
		<p class="mono">${nameOf(at)}</p><${DeletionEffects} item=${own} />${forcing.option}<//>`;
}

// History lists the releases; a click compares one with what is live.
function History({at, item, own}) {
	const [limit, more] = useState(20), history = useGet(`${itemPath(at)}/history?limit=${limit}`, {of: `config:${at.group}@${at.area}`});
	const past = history.data;
	const shown = new URLSearchParams(location.search).get('left'), live = own?.release?.number;
	const open = (r) => () => r.number === live ? compare('', '') : compare(String(r.number), live ? 'release' : 'nothing');

	return html`<div><h2>${t`History`}</h2>${past && !past.releases.length && html`<p class="soft">${t`Not published yet`}</p>`}
		${history.error && !past && html`<${Problem} error=${history.error} retry=${history.reload} />`}
		<ol class="past">${past?.releases.map((r) => html`<li key=${r.number}><button disabled=${r.by === 'delete'} title=${r.comment} onClick=${open(r)}
			aria-pressed=${shown ? shown === String(r.number) : r.number === live}><${Release} of=${r} live=${r.number === live} /></button></li>`)}</ol>
		${past?.next_page_token && html`<button class="bare" onClick=${() => more(limit + 80)}>${t`Show more`}</button>`}</div>`;
}

// server says: schedule, rollback, promote, import, clone
const Release = ({of, live}) => html`
	<div>${of.by === 'delete' ? t`Deleted` : live ? t`Release ${of.number}, live` : t`Release ${of.number}`}
		${!['publish', 'delete'].includes(of.by) && html` <span class="soft">${translate(of.by)}${of.from && ` ← ${of.from}`}</span>`}</div>
	<div class="soft"><${When} at=${of.time} /> · ${of.actor}</div>
	${of.comment && html`<div class="soft comment">${of.comment}</div>`}`;

// Gray is one gray release: whom it is for, who has it, and its two ends.
function Gray({at, own, gray, reload}) {
	const [dialog, show] = useState(''), close = () => show(''), id = `${nameOf(at)}/${gray.name}`, which = 'gray:' + gray.name;
	const listening = useGet(`${api}/listeners?explain=true&limit=1000&group=${at.group}`, {every: 5000}).data;
	const have = listening?.listeners.filter((l) => l.gray?.includes(id) && !l.behind).map((l) => l.client) ?? [];

	const count = !listening ? '' : !listening.total ? t`No clients are listening.`
		: t`Received by ${num(have.length) + (listening.next_page_token ? '+' : '')} of ${many(listening.total, '1 listener', '{} listeners')}`;
	return html`<div><h2>${t`Canary release`}</h2>
		<p><strong class="mono">${gray.name}</strong>: ${whoGets(gray.rule)}</p>
		<${Stale} at=${at} which=${which} />
		<p class="soft" title=${have.join('\n')}>${count}${have.length > 0 && `: ${have.slice(0, 3).join(', ')}${have.length > 3 ? ' …' : ''}`}</p>
		<p class="row"><button class="bare" onClick=${() => own.release ? compare('release', which) : compare(which, 'nothing')}>${t`View`}</button>
			<button data-writes class="bare" onClick=${() => show('rule')}>${t`Edit rule …`}</button></p>
		<p class="row"><button data-writes onClick=${() => show('promote')}>${t`Promote …`}</button>
			<button data-writes onClick=${() => show('stop')}>${t`Stop …`}</button></p>
		${dialog === 'rule' ? html`<${ChangeRule} ...${{at, own, gray, reload, close}} />`
			: dialog && html`<${EndGray} ...${{at, own, gray, reload, close}} promote=${dialog === 'promote'} />`}</div>`;
}

// ChangeRule gives a gray release to more clients, or to others. Its content stays.
function ChangeRule({at, own, gray, reload, close}) {
	const edit = useEdit({value: gray.rule, revision: own.revision}), forcing = useForce();
	const send = (force) => call('PUT', `${itemPath(at)}/gray/${encodeURIComponent(gray.name)}?if_revision=${edit.revision}`, {rule: edit.value, force});
	const save = () => forcing.attempt(send).finally(reload);
	return html`<${Form} title=${t`Rule of canary release ${gray.name}`} verb=${t`Save`} done=${t`The rule of canary release ${gray.name} was saved.`}
		edit=${edit} submit=${save} close=${close}><${RuleFields} rule=${edit.value} set=${edit.write} />${forcing.option}<//>`;
}

// EndGray shows what everybody, or those who have it, would get instead.
function EndGray({at, own, gray, promote, reload, close}) {
	const path = `${itemPath(at)}/gray/${encodeURIComponent(gray.name)}`;
	const which = 'gray:' + gray.name, both = useComparison(own, own.release ? 'release' : 'nothing', which);
	const forcing = useForce(promote && isStale(own, which)), title = promote ? t`Promote to all clients?` : t`Stop this canary release?`;
	if (!both.data) return html`<${NotLoaded} title=${title} of=${both} close=${close} />`;

	const {from: all, to: theirs, revision} = both.data, others = own.gray.filter((g) => g.name !== gray.name);
	const end = (method, address, body) => (seen) =>
		forcing.attempt((force) => call(method, `${address}?if_revision=${seen.revision}&force=${force}`, body)).finally(reload);
	const [name, other] = [own.release ? t`Release ${own.release.number}` : t`None`, t`Canary release ${gray.name}`];
	return promote
		? html`<${Review} title=${title} verb=${t`Publish`} about=${t`The canary release ends, and its content becomes the next release.`}
			of=${{revision}} sides=${{from: all, to: theirs, left: t`Current: ${name}`, right: t`For all clients: ${other}`}}
			action=${end('POST', `${path}/promote`, {})} done=${t`${nameOf(at)} was published.`} blocked=${forcing.blocked} close=${close}>
			<${Stale} at=${at} which=${which} /><${StayBehind} gray=${others} /><${HoldsSchedule} item=${own} />${forcing.option}<//>`
		: html`<${Review} title=${title} verb=${t`Stop canary release`}
			about=${t`Its clients return to the regular release. Its content is deleted, and no history keeps it.`}
			of=${{revision}} sides=${{from: theirs, to: all, left: t`Current: ${other}`, right: t`After stopping: ${name}`}}
			action=${end('DELETE', path)} done=${t`Canary release ${gray.name} of ${nameOf(at)} was stopped.`} close=${close}>${forcing.option}<//>`;
}
