// What jobs share: calendars, limits, and who is told when something goes wrong.
import {html, useState} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {useEdit} from '../ui/edit.js';
import {useMay} from '../ui/login.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Form, NameField, Owner, Table} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {num, t} from '../ui/text.js';
import {api} from './jobs-data.js';
import {AlarmFields, CalendarFields, LimitFields} from './jobs-rule-fields.js';

// things are the three kinds. deleting says what follows from deleting one, and saving from changing one.
const things = () => [
	{kind: 'calendar', list: 'calendars', path: '/calendars', field: 'calendars', title: t`Calendars`, add: t`New calendar …`, about: t`A calendar lists days that a schedule excludes, such as holidays, or is restricted to.`,
		columns: [[t`Days`, (c) => c.days.slice(0, 8).join(', ') + (c.days.length > 8 ? ' …' : '')]],
		Fields: CalendarFields, saving: t`Jobs that use this calendar are rescheduled at once.`,
		deleting: t`Its days are lost. A calendar that a job uses cannot be deleted.`},
	{kind: 'limit', list: 'limits', path: '/limits', field: 'limits', title: t`Concurrency limits`, add: t`New limit …`, about: t`The maximum number of concurrent runs across all jobs that use the limit. The limit named all applies to every job.`,
		columns: [[t`Maximum`, (l) => num(l.most), 'num'], [t`Running`, (l) => num(l.running ?? 0), 'num']],
		Fields: LimitFields, deleting: t`It no longer holds back any run. A limit that a job names cannot be deleted.`},
	{kind: 'alarm', path: '/alarms', field: 'alarms', title: t`Alerts`, add: t`New alert …`, about: t`An alert sends a notification when runs fail, are late, skipped or missing, and when the job recovers.`,
		columns: [[t`Conditions`, (a) => a.on?.join(', ') || t`all`], [t`Destination`, (a) => html`<span class="mono">${a.url || a.topic || a.email}</span>`], [t`Owner`, (a) => html`<${Owner} of=${a} />`]],
		Fields: AlarmFields, dialog: 'drawer', saving: t`Saving makes you its owner. A value shown as (hidden) is kept.`,
		deleting: t`It sends no more notifications, not even when a failing job recovers.`},
];

export const Rules = () => things().map((thing) => html`<${Things} key=${thing.kind} of=${thing} />`);

function Things({of}) {
	const list = useGet(api + of.path, {every: 10_000}), [edited, edit] = useState(null), [doomed, doom] = useState(null), name = (one) => one[of.kind];
	const mayChange = useMay('changes', 'system'), current = edited && (list.data?.[of.field]?.find((one) => name(one) === name(edited)) ?? edited);
	return html`<section><div class="row"><h2>${of.title}</h2>${mayChange && html`<button data-writes class="bare push" onClick=${() => edit({})}>${of.add}</button>`}</div><p class="soft">${of.about}</p>
		<${Answer} of=${list} none=${(d) => !d[of.field]?.length} empty=${t`None yet.`}>${(d) => html`<${Table} label=${of.title} rows=${d[of.field]} columns=${[
			[t`Name`, (one) => html`<button class="bare mono" onClick=${() => edit(one)}>${name(one)}</button>${of.list && html` <${Managed} list=${of.list} item=${one} />`}`], ...of.columns,
			['', (one) => mayChange && html`<button data-writes class="bare danger" onClick=${() => doom(one)}>${t`Delete …`}</button>`, 'num']]} />`}<//>
		${edited && html`<${EditThing} of=${of} one=${current} mayChange=${mayChange} close=${() => edit(null)} />`}
		${doomed && html`<${Confirm} danger title=${t`Delete ${name(doomed)}?`} verb=${t`Delete`} done=${t`${name(doomed)} was deleted.`} close=${() => doom(null)}
			action=${() => call('DELETE', `${api}${of.path}/${segmentOf(name(doomed))}`)}><p>${of.deleting}</p><//>`}</section>`;
}

function EditThing({of, one, mayChange, close}) {
	const {revision, updated, actor, running, owner, blocked, [of.kind]: before, ...value} = one;
	const [name, rename] = useState(before ?? ''), edit = useEdit({value, revision});
	const submit = () => call('PUT', `${api}${of.path}/${segmentOf(name)}${before ? `?if_revision=${edit.revision}` : '?new=true'}`, edit.value);

	return html`<${Form} kind=${of.dialog} title=${before ?? of.add.replace(' …', '')} creates=${!before} edit=${edit} verb=${t`Save`} ready=${name && mayChange}
			submit=${submit} done=${t`${name} was saved.`} close=${close}>
		${before && of.saving && html`<p>${of.saving}</p>`}
		${before && of.list && html`<${Managed} list=${of.list} item=${one} explain />`}
		${!before && html`<${NameField} name="${of.kind} name"><input class="mono" value=${name} spellcheck="false" autofocus onInput=${(e) => rename(e.target.value)} /><//>`}
		<${of.Fields} edit=${edit} /><//>`;
}
