// Jobs: what is due when, and what became of it.
import {html, useState} from '../lib/preact.js';
import {go, setQuery} from '../ui/address.js';
import {callEach, Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Tabs, When} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {api, base, deleteJob, dueText, fullName, jobLink, State, zoneOf} from './jobs-data.js';
import {Edit} from './jobs-edit.js';
import {Graph} from './jobs-graph.js';
import {Job} from './jobs-job.js';
import {Rules} from './jobs-rules.js';
import {Run} from './jobs-run.js';
import {RunSelected} from './jobs-run-selected.js';
import {Status, statusOf} from './jobs-status.js';
import {Timeline} from './jobs-timeline.js';
import {Workers} from './jobs-workers.js';

// /portal/jobs/AREA/NAME is a job, /portal/jobs/new a new one. ?run=ID shows a run beside every one of these pages.
export default function Jobs({url, rest}) {
	const [first = '', name] = rest, run = url.searchParams.get('run');
	const page = name ? html`<${Job} key=${first + '/' + name} area=${first} name=${name} url=${url} />`
		: first === 'new' ? html`<${Edit} />` : html`<${Places} first=${first} url=${url} />`;
	return html`${page}${run && html`<${Run} key=${run} id=${run} close=${() => setQuery({run: ''})} />`}`;
}

function Places({first, url}) {
	const Shown = {timeline: Timeline, graph: Graph, workers: Workers, rules: Rules}[first] ?? All;
	return html`<div class="row"><h1>${t`Jobs`}</h1><a data-writes class="button push" href="${base}/new">${t`New job …`}</a></div>
		<${Sentence} />
		<${Tabs} label=${t`Jobs`} at=${first ? `${base}/${first}` : base} tabs=${[[t`Jobs`, base], [t`Timeline`, base + '/timeline'],
			[t`Dependencies`, base + '/graph'], [t`Workers`, base + '/workers'], [t`Calendars, limits, alerts`, base + '/rules']]} />
		<section class="first"><${Shown} url=${url} /></section>`;
}

// Sentence says first what does not go well, and leads there.
function Sentence() {
	const overview = useGet(api, {of: 'runs', every: 5000});
	return html`<${Answer} of=${overview}>${(o) => html`<p class="soft">
		${o.failing > 0 && html`<a href="${base}?only=failing"><strong>${many(o.failing, '1 job is failing', '{} jobs are failing')}</strong></a>. `}
		${o.running || o.waiting ? t`${many(o.running, '1 run in progress', '{} runs in progress')}, ${many(o.waiting, '1 waiting', '{} waiting')}` : t`No runs in progress`}${
			o.paused > 0 && html`, <a href="${base}?only=paused">${many(o.paused, '1 job is paused', '{} jobs are paused')}</a>`}.</p>`}<//>`;
}

const choices = () => [['', t`All jobs`], ['failing', t`Failing`], ['running', t`Running or waiting`], ['paused', t`Paused`]];

function All({url}) {
	const only = url.searchParams.get('only') ?? '', [doomed, doom] = useState(null), [toRun, askToRun] = useState(null);
	const columns = [
		{name: 'name', head: t`Job`, value: fullName, cell: (job) => html`<a class="mono" href=${jobLink(job)}>${fullName(job)}</a> <${Managed} list="jobs" item=${job} />`},
		{name: 'status', head: t`Status`, value: (job) => statusOf(job.state), cell: (job) => html`<${Status} of=${job.state} />`},
		{name: 'due', head: t`Schedule`, value: (job) => job.schedule?.cron ?? job.schedule?.quartz ?? '', cell: dueText},
		{name: 'zone', head: t`Time zone`, value: zoneOf, cell: (job) => zoneOf(job) || '–'},
		{name: 'next', head: t`Next run`, value: (job) => job.state.next ?? '', cell: (job) => job.state.next ? html`<${When} at=${job.state.next} />` : '–'},
		{name: 'last', head: t`Last run`, value: (job) => job.state.last_outcome ?? '', cell: (job) => job.state.last_outcome ? html`<a class="plain" href="${jobLink(job)}?run=${job.state.last_run}">
			<${State} of=${job.state.last_outcome} /></a> <span class="soft"><${When} at=${job.state.last_ended} /></span>` : '–'},
		{name: 'labels', head: t`Labels`, value: (job) => Object.entries(job.labels ?? {}).map((pair) => pair.join('=')).join(' ')},
	];

	const each = (operation) => (jobs) => callEach(jobs, fullName, operation);
	const pause = (paused) => each((job) => call('POST', api + '/pause', {area: job.area, job: job.name, paused}));
	const remove = each((job) => deleteJob(job, job.revision));
	const actions = [
		{name: t`Run now …`, run: (jobs, done) => askToRun({jobs, done})},
		{name: t`Pause`, write: pause(true), done: (jobs) => many(jobs.length, '1 job was paused.', '{} jobs were paused.')},
		{name: t`Resume`, write: pause(false), done: (jobs) => many(jobs.length, '1 job was resumed.', '{} jobs were resumed.')},
		{name: t`Delete …`, danger: true, run: (jobs, done) => doom({jobs, done})},
	];
	return html`<div class="row picks" role="group" aria-label=${t`Filter jobs`}>${choices().map(([value, name]) => html`
			<button class="pick" aria-pressed=${value === only} onClick=${() => setQuery({only: value})}>${name}</button>`)}</div>
		<${List} url=${url} path=${api + '/jobs' + (only && '?only=' + only)} field="jobs" of="runs" every=${5000} columns=${columns} idOf=${fullName} open=${(job) => go(jobLink(job))} actions=${actions}
			empty=${only ? t`No matches.` : html`${t`No jobs yet. A job sends an HTTP request, publishes a message or runs on a worker, on a schedule.`}
				${' '}<a data-writes href="${base}/new">${t`Create the first job`}</a>`} />
		${toRun && html`<${RunSelected} ...${toRun} close=${() => askToRun(null)} />`}
		${doomed && html`<${Confirm} danger title=${many(doomed.jobs.length, 'Delete 1 job?', 'Delete {} jobs?')} verb=${t`Delete`} word="delete" close=${() => doom(null)}
			action=${() => remove(doomed.jobs).then(doomed.done)} done=${many(doomed.jobs.length, '1 job was deleted.', '{} jobs were deleted.')}>
			<${Names} names=${doomed.jobs.map(fullName)} /><p>${t`This also deletes their history and kills their active runs.`}</p><//>`}`;
}
