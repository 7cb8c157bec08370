// A job: how it does, when it is due next, every due time that there was, and its definition.
import {html, useState} from '../lib/preact.js';
import {go, setQuery} from '../ui/address.js';
import {Diff} from '../ui/diff.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {ActionButton, Answer, Badge, Confirm, Owner, Tabs, When} from '../ui/parts.js';
import {Review} from '../ui/review.js';
import {call, useCheck, useGet} from '../ui/server.js';
import {language, many, num, t} from '../ui/text.js';
import {api, base, deleteJob, fullName, isBad, isLate, jobLink, jobPath, ScheduleWarning, secondsOf, State, stateWord, Times, took, tookText, upstreamText, zoneOf} from './jobs-data.js';
import {Edit} from './jobs-edit.js';
import {Backfill, RunNow} from './jobs-actions.js';
import {hasHidden, sidesOf} from './jobs-hidden.js';
import {activityOf} from './jobs-status.js';
import {kindOf} from './jobs-timeline.js';

export function Job({area, name, url}) {
	const at = {area, name}, job = useGet(jobPath(at), {of: 'runs', every: 5000}), [asked, ask] = useState(''), show = url.searchParams.get('show') ?? '', here = jobLink(at);
	const tab = ['bad', 'skipped'].includes(show) ? '' : show, close = () => ask('');
	return html`<div class="soft"><a href=${base}>${t`Jobs`}</a>${area !== 'default' && ` / ${area}`}</div>
		<${Answer} of=${job}>${(j) => html`
			<div class="row"><h1 class="mono">${name}</h1>${j.state.paused && html`<${Badge} is="warn">${t`paused`}<//>`}<${Managed} list="jobs" item=${at} explain />
				<span class="push row"><button data-writes class="main" onClick=${() => ask('run')}>${t`Run now …`}</button><${Pause} job=${j} />
					${j.schedule && html`<button data-writes onClick=${() => ask('backfill')}>${t`Backfill …`}</button>`}
					<button data-writes class="danger" onClick=${() => ask('delete')}>${t`Delete …`}</button></span></div>
			${j.description && html`<p class="soft">${j.description}</p>`}
			${j.state.owner && html`<p><span class="soft">${t`Owner`}</span> <${Owner} of=${j.state} /></p>`}
			<${Health} job=${j} />
			${!tab && html`<div class="halves job"><${Strip} job=${j} /><${Next} job=${j} /></div>`}
			<${Tabs} label=${t`Job`} at=${tab ? `${here}?show=${tab}` : here} tabs=${[[t`Run history`, here], [t`Definition`, here + '?show=definition'], [t`Versions (${num(j.version)})`, here + '?show=versions']]} />
			<section class="first">${tab === 'definition' ? html`<${Edit} job=${j} />`
				: tab === 'versions' ? html`<${Versions} job=${j} />` : html`<${History} job=${j} url=${url} show=${show} />`}</section>
			${asked === 'run' && html`<${RunNow} job=${j} close=${close} />`}
			${asked === 'backfill' && html`<${Backfill} job=${j} close=${close} />`}
			${asked === 'delete' && html`<${Delete} job=${j} close=${close} />`}`}<//>`;
}

// Delete acts on the revision at which it was opened.
function Delete({job, close}) {
	const [revision] = useState(job.revision), name = fullName(job);
	const remove = () => deleteJob(job, revision).then(() => go(base));
	return html`<${Confirm} danger title=${t`Delete job ${name}?`} verb=${t`Delete`} word=${job.name} action=${remove} done=${t`Job ${name} was deleted.`} close=${close}>
		<p>${t`This also deletes its history and kills its active runs.`}</p><//>`;
}

function Pause({job}) {
	const {paused} = job.state, name = fullName(job);
	return html`<${ActionButton} action=${() => call('POST', api + '/pause', {area: job.area, job: job.name, paused: !paused})}
		done=${paused ? t`Job ${name} was resumed.` : t`Job ${name} was paused. Runs that have begun or are waiting continue.`}>${paused ? t`Resume` : t`Pause`}<//>`;
}

// Health is the sentence that one comes for.
function Health({job}) {
	const {state} = job;
	const last = state.last_run && html`<a class="plain" href="?run=${state.last_run}" onClick=${(e) => { e.preventDefault(); setQuery({run: state.last_run}); }}><${State} of=${state.last_outcome} /></a>
		<span class="soft"><${When} at=${state.last_ended} /></span>`;
	const missed = state.missed_run && html`<a href="?run=${state.missed_run}" onClick=${(e) => { e.preventDefault(); setQuery({run: state.missed_run}); }}>
		<strong>${t`The last run was missed: it could not start in time.`}</strong></a>`;
	return html`<p class="row lead">${missed || last || html`<span class="soft">${state.running ? t`No finished runs yet.` : t`No runs yet.`}</span>`}
		${state.failures > 1 && html`<strong>${many(state.failures, 'failed once', 'failed {} times in a row')}</strong>`}
		${state.running > 0 && html`<span class="soft">· ${activityOf(state)}</span>`}
		${state.unmet?.length > 0 && html`<span class="soft">· ${t`waiting for ${state.unmet.join(', ')}`}</span>`}
		${job.schedule && html`<span class="soft">· ${t`Time zone: ${zoneOf(job)}`}</span>`}
		${job.start_within && html`<span class="soft">· ${t`Start deadline: ${tookText(secondsOf(job.start_within))}`}</span>`}</p>`;
}

const stripRuns = 60;

// Strip is the last runs as bars: how long each took, and how it ended. The newest is on the right.
function Strip({job}) {
	const {data, error} = useGet(`${api}/runs?area=${job.area}&job=${job.name}&limit=${stripRuns}`, {of: 'runs', every: 10_000}), runs = data?.runs ?? [];
	if (error && !data) return html`<section><h2>${t`Runs`}</h2><p class="soft">${t`The last runs could not be loaded.`}</p></section>`;

	const longest = Math.max(...runs.map((run) => took(run) ?? 0), .001), bad = runs.filter((run) => isBad(run.state)).length;
	const bar = (run, i) => {
		const height = Math.max(4, 44 * (took(run) ?? 0) / longest), kind = kindOf(run, job.late_after);
		return html`<rect class="run ${kind}" x="${100 - (i + 1) * 100 / stripRuns}%" y=${48 - height} width="${80 / stripRuns}%" height=${height}
			onClick=${() => setQuery({run: run.run})}><title>${stateWord(run.state)}${took(run) !== null && ' · ' + tookText(took(run))}</title></rect>`;
	};
	return html`<section><h2>${runs.length ? many(runs.length, 'Last run', 'Last {} runs') : t`Runs`}</h2>
		<svg class="runs bars" height="48" role="img" aria-label=${t`${num(bad)} of ${num(runs.length)} failed`}>${runs.map(bar)}</svg>
		<p class="row soft">${runs.some(took) && html`<span>${t`longest: ${tookText(longest)}`}</span>`}
			${bad > 0 && html`<a href="${jobLink(job)}?show=bad">${t`${num(bad)} failed`}</a>`}</p></section>`;
}

// Next says when it is due, in words and as times of its own zone.
function Next({job}) {
	const {schedule} = job, from = job.state.next && new Date(new Date(job.state.next) - 1).toISOString(); // so that it moves on
	const next = useCheck(schedule && api + '/preview', schedule && {area: job.area, job: job.name, schedule, from, count: 5, lang: language});
	const after = job.after?.length > 0 && t`After ${upstreamText(job.after)}`;
	if (!schedule) return html`<section><h2>${t`Schedule`}</h2><p class="soft">${after || t`Runs only when triggered manually.`}</p>
		<${ScheduleWarning} text=${job.state.warning} /></section>`;

	// A user who may read only this job gets no preview.
	const times = next?.problem ? job.state.next && [{at: job.state.next, moved: job.state.moved}] : next?.times;
	return html`<section><h2>${next?.words ?? t`Schedule`}</h2><${ScheduleWarning} text=${next?.warning || job.state.warning} /><${Times} times=${times} zone=${schedule.zone} />
		${after && html`<p class="soft">${after}</p>`}
		${job.state.paused && html`<p class="soft">${t`The job is paused: these runs will be skipped.`}</p>`}</section>`;
}

const choices = () => [['', t`All`], ['bad', t`Failed only`], ['skipped', t`Skipped only`]];

function History({job, url, show}) {
	const columns = [
		{name: 'due', head: t`Scheduled time`, value: (run) => run.due, cell: (run) => html`<${When} at=${run.due} />${run.count > 1 && html` <${Badge}>${t`${num(run.count)} times`}<//>`}`},
		{name: 'state', head: t`Result`, value: (run) => run.state, cell: (run) => html`<${State} of=${run.state} />`},
		{name: 'late', head: t`Delay`, value: (run) => secondsOf(run.late), num: true, cell: (run) => !run.started && !run.late ? '–'
			: isLate(run, job.late_after) ? html`<strong>${tookText(secondsOf(run.late))}</strong>` : tookText(secondsOf(run.late))},
		{name: 'took', head: t`Duration`, value: (run) => took(run) ?? 0, num: true, cell: (run) => took(run) === null ? '–' : tookText(took(run))},
		{name: 'by', head: t`Worker`, value: (run) => run.worker ?? ''},
		{name: 'output', head: t`Output`, value: (run) => run.reason || run.output || '', cell: (run) => html`<span class="mono soft ${run.reason ? 'run-error' : 'one-line'}">${run.reason || run.output}</span>`},
	];
	const states = show && `&states=${show}`;
	return html`<div class="row picks" role="group" aria-label=${t`Filter runs`}>${choices().map(([value, name]) => html`
			<button class="pick" aria-pressed=${value === show} onClick=${() => setQuery({show: value})}>${name}</button>`)}</div>
		<${List} url=${url} path="${api}/runs?area=${job.area}&job=${job.name}${states}" field="runs" of="runs" every=${5000} columns=${columns} idOf=${(run) => run.run}
			open=${(run) => setQuery({run: run.run})} empty=${show ? t`No matches.` : t`No runs yet.`} />`;
}

function Versions({job}) {
	const versions = useGet(jobPath(job, '/versions'), {of: 'jobs'}), [back, goBack] = useState(null);
	const list = versions.data?.versions ?? [];
	const rollBack = async (seen) => {
		const now = await call('GET', jobPath(job));
		if (now.version !== seen.version) throw new Error(t`The job has just changed, so nothing was rolled back.`);
		return call('POST', `${jobPath(job, '/rollback')}&if_revision=${now.revision}`, {version: back.version});
	};

	return html`<${Answer} of=${versions}>${() => list.map((v, i) => html`<section class="first" key=${v.version}>
			<div class="row"><h2>${t`Version ${num(v.version)}`}</h2><span class="soft"><${When} at=${v.updated} /> ${v.actor}</span>
				${i > 0 && html`<button data-writes class="bare push" onClick=${() => goBack(v)}>${t`Roll back to this version …`}</button>`}</div>
			${list[i + 1] ? html`<${Diff} ...${sidesOf(list[i + 1].spec, v.spec)} />` : html`<p class="soft">${t`This is the oldest retained version.`}</p>`}</section>`)}<//>
		${back && list.length > 0 && html`<${Review} title=${t`Roll back to version ${num(back.version)}?`} verb=${t`Roll back`} of=${list[0]} action=${rollBack} close=${() => goBack(null)}
			done=${t`The job was rolled back to version ${num(back.version)}.`} about=${hasHidden(back.spec) && t`Hidden values are rolled back too, and may differ from the current ones.`}
			sides=${{...sidesOf(list[0].spec, back.spec), left: t`Current: version ${num(list[0].version)}`, right: t`After rollback: version ${num(back.version)}`}} />`}`;
}
