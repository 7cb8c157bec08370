// The definition of a job: what most jobs need as fields, and all of it as text. Both change the same definition.
import {html, useEffect, useState} from '../lib/preact.js';
import {draft, go} from '../ui/address.js';
import {Field, Problem} from '../ui/parts.js';
import {call, useAction, useCheck, useGet} from '../ui/server.js';
import {language, t} from '../ui/text.js';
import {api, base, jobLink, jobPath, ScheduleWarning, Times} from './jobs-data.js';
import {Pairs, Target} from './jobs-target.js';

const here = Intl.DateTimeFormat().resolvedOptions().timeZone;
const newSpec = () => ({schedule: {cron: '0 9 * * mon-fri', zone: here}, target: {http: {url: ''}}});

// specOf drops what is no part of the definition.
const specOf = ({area, name, version, state, revision, updated, actor, ...spec}) => spec;

// useSpec keeps what somebody has typed, over a reload too.
function useSpec(job) {
	const id = 'job ' + (job ? job.area + '/' + job.name : ''), [typed, set] = useState(() => draft.get(id)), start = {name: '', area: 'default', spec: job ? specOf(job) : newSpec()};
	const write = (next) => { draft.set(id, next); set(next); };
	return [typed ?? start, (change) => write({...typed ?? start, ...change}), () => write(null), !!typed];
}

export function Edit({job, saved}) {
	const [{name, area, spec}, change, clear, changed] = useSpec(job), {busy, error, run} = useAction(), [asText, showText] = useState(false);
	const setSpec = (part) => change({spec: {...spec, ...part}}), at = job ?? {area: area || 'default', name};
	const taken = !job && ['already_exists', 'revision_mismatch'].includes(error?.code);
	const save = async (e) => {
		e.preventDefault();
		const done = await run(() => call('PUT', `${jobPath(at)}&if_revision=${job?.revision ?? 0}`, spec));
		if (!done) return;
		clear();
		job ? saved() : go(jobLink(at));
	};

	return html`${!job && html`<div class="soft"><a href=${base}>${t`Jobs`}</a></div><h1>${t`New job`}</h1>`}
		<form class="job-form" onSubmit=${save}>
			${!job && html`<div class="fields"><${Field} name="job name" label=${t`Name`} hint=${t`Letters, digits, underscores, hyphens and dots. For example, close-month.`}
				error=${taken && t`This name is already in use.`}>
				<input class="mono" value=${name} spellcheck="false" autofocus onInput=${(e) => change({name: e.target.value})} /><//>
				<${Area} area=${area} choose=${(next) => change({area: next})} /></div>`}
			${asText ? html`<${Text} spec=${spec} change=${(next) => change({spec: next})} />` : html`
				<${Due} at=${at} spec=${spec} set=${setSpec} /><${Target} target=${spec.target} set=${(target) => setSpec({target})} />
				<div class="fields"><${Pairs} name="params" label=${t`Parameters`} pairs=${spec.params} set=${(params) => setSpec({params})} />
					<${Pairs} name="labels" label=${t`Labels`} pairs=${spec.labels} set=${(labels) => setSpec({labels})} /></div><${Care} spec=${spec} set=${setSpec} />`}
			${error && !taken && html`<${Problem} error=${error} />`}
			<p class="row"><button data-writes class="main" disabled=${busy || !at.name || job && !changed}>${job ? t`Save` : t`Create`}</button>
				${changed && html`<button type="button" onClick=${clear}>${t`Discard`}</button>`}
				<button type="button" class="bare" onClick=${() => showText(!asText)}>${asText ? t`Edit as a form` : t`Edit as JSON`}</button></p></form>`;
}

// Area is asked for only where there is more than one.
function Area({area, choose}) {
	const names = useGet('/v1/warehouse/areas?limit=1000').data?.areas?.map((one) => one.name) ?? [];
	if (!names.some((name) => name !== 'default')) return '';
	return html`<${Field} name="area" label=${t`Area`}><select value=${area} onChange=${(e) => choose(e.target.value)}>
		${[...new Set(['default', ...names])].map((name) => html`<option>${name}</option>`)}</select><//>`;
}

const kinds = () => ({cron: t`cron expression`, quartz: t`Quartz expression`, every: t`fixed interval`, after_end: t`fixed delay after each run`, at: t`once`, none: t`manual, or after other jobs`});
const starts = {cron: '0 9 * * mon-fri', quartz: '0 0 9 ? * MON-FRI', every: '15m', after_end: '5m'};
const examples = () => [['*/15 * * * *', t`every 15 minutes`], ['30 2 * * *', t`nightly`], ['0 9 * * mon-fri', t`weekdays`], ['0 8 1 * *', t`first day of the month`], ['0 18 LW * *', t`last weekday of the month`]];

// Due says in words what the cron text means, with the next ten times, while one types.
function Due({at, spec, set}) {
	const schedule = spec.schedule ?? {}, kind = Object.keys(starts).concat('at').find((name) => name in schedule) ?? 'none', {start, end, jitter, exclude, include, zone} = schedule;
	const rest = JSON.parse(JSON.stringify({start, end, jitter, exclude, include, zone})), setValue = (name, value) => set({schedule: {...rest, [name]: value}});
	// An expression with a ? is probably Quartz's, so it stays when its type is corrected.
	const carried = (next) => next === 'quartz' && schedule.cron?.includes('?') ? schedule.cron : undefined;
	const choose = (next) => next === 'none' ? set({schedule: undefined}) : setValue(next, carried(next) ?? starts[next] ?? new Date(Date.now() + 3_600_000).toISOString());
	const value = schedule[kind], next = useCheck(value && api + '/preview', value && {area: at.area, job: at.name || 'new', schedule, count: 10, lang: language});

	return html`<section><h2>${t`Schedule`}</h2><div class="halves"><div>
			<${Field} label=${t`Schedule type`}><select value=${kind} onChange=${(e) => choose(e.target.value)}>${Object.entries(kinds()).map(([name, text]) => html`<option value=${name}>${text}</option>`)}</select><//>
			${kind === 'at' && html`<${Field} name="schedule.at" label=${t`Time`} hint=${t`With a UTC offset, such as 2027-05-01T10:00:00+02:00.`}><input class="mono" value=${value} onInput=${(e) => setValue('at', e.target.value)} /><//>`}
			${['every', 'after_end'].includes(kind) && html`<${Field} name="schedule.${kind}" label=${t`Interval`} hint=${t`For example, 30s, 15m or 168h.`}><input class="mono" value=${value} onInput=${(e) => setValue(kind, e.target.value)} /><//>`}
			${kind === 'cron' && html`<${Field} name="schedule.cron" label="Cron" hint=${t`Minute, hour, day of the month, month, day of the week.`}><input class="mono" value=${value} spellcheck="false" onInput=${(e) => setValue('cron', e.target.value)} /><//>
				<p class="row examples">${examples().map(([text, name]) => html`<button type="button" class="pick" onClick=${() => setValue('cron', text)}>${name}</button>`)}</p>`}
			${kind === 'quartz' && html`<${Field} name="schedule.quartz" label="Quartz" hint=${t`Second, minute, hour, day of the month, month, day of the week (1 is Sunday), optional year.`}>
				<input class="mono" value=${value} spellcheck="false" onInput=${(e) => setValue('quartz', e.target.value)} /><//>`}
			${['cron', 'quartz'].includes(kind) && html`<${Field} name="schedule.zone" label=${t`Time zone`}><input class="mono" list="zones" value=${zone ?? ''} placeholder="UTC" onInput=${(e) => set({schedule: {...schedule, zone: e.target.value}})} /><//>
				<datalist id="zones">${Intl.supportedValuesOf('timeZone').map((name) => html`<option value=${name} />`)}</datalist>`}
			<${After} spec=${spec} set=${set} /></div>
		<div class="preview" role="status">${next?.problem ? html`<${Problem} error=${next.problem} />` : next?.words && html`<h2>${next.words}</h2><${ScheduleWarning} text=${next.warning} /><${Times} times=${next.times} zone=${zone || 'UTC'} />`}</div></div></section>`;
}

// After has names parted by commas; conditions other than success stay as the text has them.
function After({spec, set}) {
	const before = spec.after ?? [], [typed, type] = useState(() => before.map((d) => d.job).join(', '));
	const change = (text) => {
		const names = text.split(/[\s,]+/).filter(Boolean);
		type(text);
		set({after: names.length ? names.map((job) => before.find((d) => d.job === job) ?? {job}) : undefined});
	};
	return html`<${Field} name="after" label=${t`Depends on`} hint=${t`The job runs after all of these jobs have succeeded. Separate names with commas.`}><input class="mono" value=${typed} spellcheck="false" onInput=${(e) => change(e.target.value)} /><//>`;
}

const misses = () => ({once: t`run the latest missed one`, skip: t`skip missed runs`, all: t`run all missed ones`});
const overlaps = () => ({forbid: t`skip the new run`, allow: t`run both`, replace: t`replace the old run`, queue: t`queue the new run`});

// Care is what becomes of runs that don't go well.
function Care({spec, set}) {
	const value = (text) => text === '' ? undefined : text;
	const setMisfire = (part) => set({misfire: {...spec.misfire, ...part}});
	const waiting = spec.misfire?.apply_to_waiting;
	const canLoseRuns = spec.target?.worker && spec.misfire?.policy === 'skip' && (waiting ?? spec.concurrency !== 'queue');
	return html`<section><h2>${t`Failure handling`}</h2><div class="fields">
		<${Field} name="concurrency" label=${t`If the previous run is still active`}><select value=${spec.concurrency || 'forbid'} onChange=${(e) => set({concurrency: e.target.value})}>
			${Object.entries(overlaps()).map(([name, text]) => html`<option value=${name}>${text}</option>`)}</select><//>
		<${Field} name="misfire" label=${t`If runs were missed (misfire policy)`}><select value=${spec.misfire?.policy || 'once'} onChange=${(e) => setMisfire({policy: e.target.value})}>
			${Object.entries(misses()).map(([name, text]) => html`<option value=${name}>${text}</option>`)}</select><//>
		<${Field} name="misfire.apply_to_waiting" label=${t`If a run has to wait`} hint=${canLoseRuns && t`A busy worker can cost this job a run.`}>
			<select value=${String(waiting ?? '')} onChange=${(e) => setMisfire({apply_to_waiting: e.target.value === 'true'})}>
				${waiting === undefined && html`<option value="">${t`default for the concurrency policy`}</option>`}
				<option value="false">${t`keep it, and start it late`}</option>
				<option value="true">${t`apply the misfire policy`}</option></select><//>
		<${Field} name="start_within" label=${t`Start deadline`} hint=${t`A run that has not started within this time, such as 10m, is skipped.`}>
			<input class="mono" value=${spec.start_within ?? ''} onInput=${(e) => set({start_within: value(e.target.value)})} /><//>
		<${Field} name="timeout" label=${t`Timeout`}><input class="mono" value=${spec.timeout ?? ''} placeholder="1h" onInput=${(e) => set({timeout: value(e.target.value)})} /><//>
		<${Field} name="retry.most" label=${t`Maximum retries`}><input type="number" min="0" max="100" value=${spec.retry?.most ?? ''} placeholder="0"
			onInput=${(e) => set({retry: {...spec.retry, most: Number(e.target.value) || undefined}})} /><//>
		<${Field} name="description" label=${t`Description`}><input value=${spec.description ?? ''} onInput=${(e) => set({description: value(e.target.value)})} /><//></div></section>`;
}

// Text is the whole definition. What is no JSON yet changes nothing.
function Text({spec, change}) {
	const [editor, load] = useState(null), [start] = useState(() => JSON.stringify(spec, null, 2));
	useEffect(() => { import('../ui/editor.js').then(load); }, []);
	const read = (text) => { try { change(JSON.parse(text)); } catch { /* the editor marks the place */ } };
	return html`<section>${editor ? html`<${editor.default} value=${start} language="json" label=${t`Definition`} change=${read} />` : html`<div class="wait"></div>`}</section>`;
}
