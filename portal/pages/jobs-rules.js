// What jobs share: calendars, limits, and who is told when something goes wrong.
import {html, useState} from '../lib/preact.js';
import {numberOf} from '../ui/field-errors.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Field, Form, NameField, Owner, Table} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {num, t} from '../ui/text.js';
import {api} from './jobs-data.js';

const lines = (text) => text.split(/[\n,]+/).map((line) => line.trim()).filter(Boolean);

// things are the three kinds. fields are [name, label, hint, read, write]: read makes a text of the value, write the value of a text.
const things = () => [
	{kind: 'calendar', list: 'calendars', path: '/calendars', field: 'calendars', title: t`Calendars`, add: t`New calendar …`, about: t`A calendar lists days that a schedule excludes, such as holidays, or is restricted to.`,
		columns: [[t`Days`, (c) => c.days.slice(0, 8).join(', ') + (c.days.length > 8 ? ' …' : '')]],
		fields: [['days', t`Days`, t`One per line: 2027-12-24, 12-25 for every year, sat, or a range such as 12-24/01-06.`, (days) => days.join('\n'), lines, true]]},
	{kind: 'limit', list: 'limits', path: '/limits', field: 'limits', title: t`Concurrency limits`, add: t`New limit …`, about: t`The maximum number of concurrent runs across all jobs that use the limit. The limit named all applies to every job.`,
		columns: [[t`Maximum`, (l) => num(l.most), 'num'], [t`Running`, (l) => num(l.running ?? 0), 'num']], fields: [['most', t`Maximum concurrent runs`, '', String, numberOf]]},
	{kind: 'alarm', path: '/alarms', field: 'alarms', title: t`Alerts`, add: t`New alert …`, about: t`An alert sends a notification when runs fail, are late, skipped or missing, and when the job recovers.`,
		columns: [[t`Conditions`, (a) => a.on?.join(', ') || t`all`], [t`Destination`, (a) => html`<span class="mono">${a.url || a.topic || a.email}</span>`], [t`Owner`, (a) => html`<${Owner} of=${a} />`]],
		fields: [['on', t`Conditions`, t`failed, late, skipped, missing. Leave empty for all.`, (on) => on.join(', '), lines], ['url', t`URL`, t`Receives each notification as a POST request.`, String, String],
			['email', t`Or email`, t`Comma-separated addresses.`, String, String],
			['topic', t`Or topic`, t`Receives each notification as a message.`, String, String], ['silence', t`Missing after`, t`A job is missing if it has not succeeded for this long, such as 26h.`, String, String],
			['repeat', t`Reminder interval`, t`Such as 4h. Leave empty for none.`, String, String]]},
];

export const Rules = () => things().map((thing) => html`<${Things} key=${thing.kind} of=${thing} />`);

function Things({of}) {
	const list = useGet(api + of.path, {every: 10_000}), [edited, edit] = useState(null), [doomed, doom] = useState(null), name = (one) => one[of.kind];
	return html`<section><div class="row"><h2>${of.title}</h2><button data-writes class="bare push" onClick=${() => edit({})}>${of.add}</button></div><p class="soft">${of.about}</p>
		<${Answer} of=${list} none=${(d) => !d[of.field]?.length} empty=${t`None yet.`}>${(d) => html`<${Table} label=${of.title} rows=${d[of.field]} columns=${[
			[t`Name`, (one) => html`<button class="bare mono" onClick=${() => edit(one)}>${name(one)}</button>${of.list && html` <${Managed} list=${of.list} item=${one} />`}`], ...of.columns,
			['', (one) => html`<button data-writes class="bare danger" onClick=${() => doom(one)}>${t`Delete …`}</button>`, 'num']]} />`}<//>
		${edited && html`<${EditThing} of=${of} one=${edited} close=${() => edit(null)} saved=${list.reload} />`}
		${doomed && html`<${Confirm} danger title=${t`Delete ${name(doomed)}?`} verb=${t`Delete`} close=${() => doom(null)}
			action=${() => call('DELETE', `${api}${of.path}/${encodeURIComponent(name(doomed))}`).then((done) => { list.reload(); return done; })} />`}</section>`;
}

function EditThing({of, one, close, saved}) {
	const [name, rename] = useState(one[of.kind] ?? ''), [typed, type] = useState({}), {revision, updated, actor, running, [of.kind]: before, ...now} = one;
	const submit = () => {
		const next = {...now};
		for (const [field, , , , write] of of.fields) if (field in typed) next[field] = typed[field] === '' ? undefined : write(typed[field]);
		return call('PUT', `${api}${of.path}/${encodeURIComponent(name)}${before ? `?if_revision=${revision}` : '?new=true'}`, next).then((done) => { saved(); return done; });
	};
	const input = ([field, label, hint, read, , long]) => {
		const props = {class: 'mono', spellcheck: false, value: typed[field] ?? (now[field] === undefined ? '' : read(now[field])), onInput: (e) => type({...typed, [field]: e.target.value})};
		return html`<${Field} name=${field} label=${label} hint=${hint}>${long ? html`<textarea rows="6" ...${props}></textarea>` : html`<input ...${props} />`}<//>`;
	};
	return html`<${Form} title=${before ?? of.add.replace(' …', '')} creates=${!before} verb=${t`Save`} ready=${name} submit=${submit} close=${close}>
		${before && of.list && html`<${Managed} list=${of.list} item=${one} explain />`}
		${!before && html`<${NameField} name="${of.kind} name"><input class="mono" value=${name} spellcheck="false" autofocus onInput=${(e) => rename(e.target.value)} /><//>`}
		${of.fields.map(input)}<//>`;
}
