// What waits: drafts, publications to come, gray releases; and the review in which several drafts are published together.
import {html, useEffect, useRef, useState} from '../lib/preact.js';
import {Sides} from '../ui/diff.js';
import {Names, callEach} from '../ui/each.js';
import {List} from '../ui/list.js';
import {Answer, Confirm, Dialog, Field, Problem, When} from '../ui/parts.js';
import {call, useAction, useGet} from '../ui/server.js';
import {many, moment, t} from '../ui/text.js';
import {api, inheritedOf, itemLink, itemPath, keysOf, nameOf, whoGets} from './config-data.js';
import {HoldsSchedule, StayBehind} from './config-effects.js';
import {useForce} from './config-force.js';
import {PendingBadge, Stale, isStale} from './config-stale.js';
import {useComparison, useInherited} from './config-stored.js';

export default function Changes({url}) {
	const [asked, ask] = useState(null), run = (what) => (rows, done) => ask({what, items: rows.filter((i) => i.draft), done});
	const columns = [
		{name: 'item', head: t`Item`, value: nameOf, cell: (i) => html`<a class="mono" href=${itemLink(i)}>${nameOf(i)}</a>`},
		{name: 'waits', head: t`Pending`, value: kindsOf, cell: (i) => html`<${Waits} item=${i} />`},
		{name: 'by', head: t`Changed by`, value: (i) => latest(i).actor},
		{name: 'since', head: t`Since`, value: (i) => latest(i).time, cell: (i) => html`<${When} at=${latest(i).time} />`},
		{name: 'comment', head: t`Comment`, value: (i) => latest(i).comment ?? ''},
	];
	const actions = [{name: t`Review and publish …`, run: run(PublishDrafts)}, {name: t`Discard drafts …`, danger: true, run: run(DiscardDrafts)}];

	const Asked = asked && (asked.items.length ? asked.what : NoDrafts);
	return html`<${List} url=${url} path="${api}/items?has=draft&has=scheduled&has=gray" field="items" of="config:" name="waiting" idOf=${nameOf}
			columns=${columns} actions=${actions}
			empty=${t`No content is waiting in a draft, a scheduled release or a canary release. For drafted deletions, see Drafts.`} />
		${Asked && html`<${Asked} ...${asked} close=${() => ask(null)} />`}`;
}

const latest = (i) => i.draft ?? i.scheduled ?? i.gray[0];
const kindsOf = (i) => [i.draft && 'draft', i.scheduled && 'scheduled', i.gray?.length && 'gray'].filter(Boolean).join(' ');

const Waits = ({item}) => html`${item.draft && html`<${PendingBadge} item=${item} which="draft" is="accent" name=${t`draft`} /> `}
	${item.scheduled && html`<${PendingBadge} item=${item} which="scheduled" name=${moment(item.scheduled.at)} /> `}
	${item.gray?.map((g) => html`<${PendingBadge} item=${item} which="gray:${g.name}" is="warn" name=${g.name} /> <span class="soft">${whoGets(g.rule)}</span> `)}`;

const NoDrafts = ({close}) => html`<${Dialog} kind="box" label=${t`None of the selected items has a draft`} close=${close}>
	<h1>${t`None of the selected items has a draft`}</h1><p class="row ends"><button class="main" onClick=${close}>${t`Close`}</button></p><//>`;

function DiscardDrafts({items, done, close}) {
	const discard = () => callEach(items, nameOf, (i) => call('DELETE', `${itemPath(i)}/draft?if_revision=${i.revision}`)).then(done);
	const title = t`Discard ${many(items.length, '1 draft', '{} drafts')}?`;
	return html`<${Confirm} danger title=${title} verb=${t`Discard`} action=${discard} close=${close}
		done=${many(items.length, '1 draft was discarded.', '{} drafts were discarded.')}>
		<p>${t`The drafts of these items are deleted, and no history keeps them. Their scheduled releases and canary releases stay.`}</p>
		<${Names} names=${items.map(nameOf)} /><//>`;
}

// PublishDrafts shows each draft beside what is live, and publishes all of them in one step, or none.
export function PublishDrafts({items: chosen, done, close}) {
	const [items] = useState(chosen); // others may come meanwhile, which nobody has read
	const [when, set] = useState(''), [comment, write] = useState(''), {busy, error, run} = useAction();
	const [shown, note] = useState({}); // the revision that each is shown at: another one is not published
	const forcing = useForce(items.some((i) => isStale(i, 'draft')));
	const submit = async (e) => {
		e.preventDefault();
		const body = {items: items.map(({area, group, key}) => ({area, group, key, revision: shown[nameOf({area, group, key})]})), comment};
		if (when) body.at = new Date(when).toISOString();

		const publish = () => forcing.attempt((force) => call('POST', `${api}/publish`, {...body, force})).catch((error) => {
			if (error.code !== 'revision_mismatch') throw error;
			throw {...error, detail: t`Nothing was published, because an item has changed. Close this dialog, and review the drafts again.`};
		});
		const confirmation = when ? many(items.length, '1 draft was scheduled.', '{} drafts were scheduled.')
			: many(items.length, '1 draft was published.', '{} drafts were published.');
		if (!await run(publish, confirmation)) return;

		done();
		close();
	};

	const ready = items.every((i) => shown[nameOf(i)]);
	return html`<${Dialog} kind="wide" label=${t`Publish drafts`} close=${close}><form onSubmit=${submit}>
		<h1>${t`Publish ${many(items.length, '1 draft', '{} drafts')}?`}</h1>${items.length > 1 && html`<p class="soft">${t`The drafts are published atomically.`}</p>`}
		${items.map((i) => html`<${OneDraft} key=${nameOf(i)} item=${i} isLater=${Boolean(when)}
			show=${(revision) => note((old) => ({...old, [nameOf(i)]: revision}))} />`)}
		<div class="fields">
			<${Field} name="at" label=${t`Publish at`} hint=${t`Leave empty to publish now.`}><input type="datetime-local" value=${when} onInput=${(e) => set(e.target.value)} /><//>
			<${Field} name="comment" label=${t`Comment`}><input maxlength="256" value=${comment} onInput=${(e) => write(e.target.value)} /><//></div>
		${forcing.option}${error && html`<${Problem} error=${error} />`}
		<p class="row ends"><button type="button" onClick=${close}>${t`Cancel`}</button>
			<button class="main" disabled=${busy || !ready || forcing.blocked} autofocus>${busy ? t`Working …` : t`Publish`}</button></p></form><//>`;
}

function OneDraft({item, isLater, show}) {
	const {area, group, key} = item, own = useComparison(item, item.release ? 'release' : 'nothing', 'draft');
	const effective = `${api}/effective/${encodeURIComponent(group)}/${encodeURIComponent(key)}?explain=true&area=${area}`;
	const above = useGet(item.release ? '' : effective, {once: true});
	const inherited = above.data ? inheritedOf(keysOf(above.data)[0]?.levels ?? [], item) : undefined, fromAbove = useInherited(inherited);

	// What was shown first stays, so that a later draft is neither swapped in nor published.
	const seen = useRef(null);
	if (own.data && fromAbove.data && (item.release || above.data)) seen.current ??= {...own.data, ...inherited && {from: fromAbove.data.content}};
	const reload = () => { own.reload(); above.reload(); fromAbove.reload(); };
	const both = {data: seen.current, error: own.error ?? above.error ?? fromAbove.error, reload};
	const revision = seen.current?.revision;
	useEffect(() => { if (revision) show(revision); }, [revision]);

	const left = item.release ? t`Current: release ${item.release.number}` : inherited ? t`Current: inherited from ${inherited.area}` : t`Current: none`;
	return html`<section><h2 class="mono">${nameOf(item)}</h2><${Answer} of=${both}>${({from, to}) => html`
		<${Sides} from=${from} to=${to} left=${left} right=${t`Draft`} />`}<//>
		${item.release?.secret && !item.draft.secret && html`<div class="note warn">${t`The new value is not secret: everybody who may read this item can see it.`}</div>`}
		<${Stale} at=${item} which="draft" /><${StayBehind} gray=${item.gray} />
		${isLater ? item.scheduled && html`<div class="note warn">${t`This replaces the release that is scheduled for ${moment(item.scheduled.at)}.`}</div>`
			: html`<${HoldsSchedule} item=${item} />`}</section>`;
}
