// The definition of a job: what most jobs need as fields, and all of it as text. Both change the same definition.
import {html, useRef, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {Conflict, useEdit} from '../ui/edit.js';
import {JsonEditor, jsonSyntax, PairsField, useParsed} from '../ui/parsed.js';
import {Field, Problem} from '../ui/parts.js';
import {call, useAction, useCheck, useGet} from '../ui/server.js';
import {language, t} from '../ui/text.js';
import {api, base, editIdOf, fullName, jobLink, jobPath, ScheduleWarning, Times} from './jobs-data.js';
import {commaSyntax, dependencySyntax, TextField} from './jobs-fields.js';
import {checkMasks} from './jobs-hidden.js';
import {Target} from './jobs-target.js';

const here = Intl.DateTimeFormat().resolvedOptions().timeZone;
const newSpec = () => ({schedule: {cron: '0 9 * * mon-fri', zone: here}, target: {http: {url: ''}}});

// specOf drops what is no part of the definition.
const specOf = ({area, name, version, state, revision, updated, actor, warning, ...spec}) => spec;

export function Edit({job: loaded}) {
	const {busy, error, run, clear} = useAction(), [asText, showText] = useState(false), [discards, setDiscards] = useState(0);

	// The response to a save is newer than what the page has loaded, and the next edit may begin before the reload.
	const [saved, setSaved] = useState(null), job = saved?.revision > loaded?.revision ? saved : loaded;
	const edit = useEdit({id: job ? editIdOf(job) : 'new job', value: job ? specOf(job) : newSpec(), revision: job?.revision ?? 0});
	const naming = useEdit({id: 'name of the new job', value: {name: '', area: 'default'}, revision: 0}), at = job ?? naming.value;
	const taken = !job && ['already_exists', 'revision_mismatch'].includes(error?.code);

	const endEdit = () => {
		edit.discard();
		if (!job) naming.discard();
	};
	const discard = () => {
		endEdit();
		clear();
		setDiscards(discards + 1); // a line with a mistake is in its field, but not in the edit
	};
	const save = async () => {
		checkMasks(edit.value, edit.stored);
		const stored = await call('PUT', `${jobPath(at)}&if_revision=${edit.revision}`, edit.value);
		if (job) {
			edit.saved();
			setSaved(stored);
		} else {
			endEdit();
			go(jobLink(stored));
		}
		return stored;
	};

	// Switching the view submits the form too, so that a text with a mistake blocks it instead of being dropped.
	const submit = (e) => {
		e.preventDefault();
		if (e.submitter?.name === 'view') showText(!asText);
		else run(save, t`Job ${fullName(at)} was saved.`);
	};

	return html`${!job && html`<div class="soft"><a href=${base}>${t`Jobs`}</a></div><h1>${t`New job`}</h1>`}
		<form class="job-form" onSubmit=${submit}>
			${!job && html`<div class="fields"><${Field} name="job name" label=${t`Name`} hint=${t`Letters, digits, underscores, hyphens and dots. For example, close-month.`}
				error=${taken && t`This name is already in use.`}>
				<input class="mono" value=${at.name} spellcheck="false" autofocus onInput=${(e) => naming.set({name: e.target.value})} /><//>
				<${Area} area=${at.area} choose=${(area) => naming.set({area})} /></div>`}
			<${asText ? Text : Fields} key=${discards} at=${at} edit=${edit} />
			${error && !taken && html`<${Problem} error=${error} />`}${!busy && html`<${Conflict} edit=${edit} />`}
			<p class="row"><button data-writes class="main" disabled=${busy || !at.name || edit.outdated || job && !edit.changed}>${job ? t`Save` : t`Create`}</button>
				<button data-writes type="button" onClick=${discard}>${t`Discard`}</button>
				<button name="view" class="bare">${asText ? t`Edit as a form` : t`Edit as JSON`}</button></p></form>`;
}

function Fields({at, edit: {value: spec, stored, set}}) {
	const hint = t`One per line, such as day=monday.`;
	return html`<${Due} at=${at} spec=${spec} stored=${stored} set=${set} /><${Target} target=${spec.target} stored=${stored.target} set=${(target) => set({target})} />
		<div class="fields"><${PairsField} name="params" label=${t`Parameters`} hint=${hint} pairs=${spec.params} set=${(params) => set({params})} />
			<${PairsField} name="labels" label=${t`Labels`} hint=${hint} pairs=${spec.labels} set=${(labels) => set({labels})} /></div><${Care} spec=${spec} set=${set} />`;
}

const Text = ({edit}) => html`<section><${JsonEditor} label=${t`Definition`} parsed=${useParsed(edit.value, edit.write, jsonSyntax)} /></section>`;

// Area is asked for only where there may be more than one. A user who may not list them all types its name.
function Area({area, choose}) {
	const {data, error} = useGet('/v1/warehouse/areas?limit=1000', {once: true}), names = data?.areas?.map((one) => one.name) ?? [];
	if (error || data?.filtered || data?.next_page_token) return html`<${Field} name="area" label=${t`Area`}>
		<input class="mono" value=${area} placeholder="default" spellcheck="false" onInput=${(e) => choose(e.target.value)} /><//>`;

	if (![area, ...names].some((name) => name !== 'default')) return '';
	return html`<${Field} name="area" label=${t`Area`}><select value=${area} onChange=${(e) => choose(e.target.value)}>
		${[...new Set(['default', ...names, area])].map((name) => html`<option>${name}</option>`)}</select><//>`;
}

const kinds = () => ({cron: t`cron expression`, quartz: t`Quartz expression`, every: t`fixed interval`, after_end: t`fixed delay after each run`, at: t`once`, none: t`manual, or after other jobs`});
const starts = {cron: '0 9 * * mon-fri', quartz: '0 0 9 ? * MON-FRI', every: '15m', after_end: '5m'};
const examples = () => [['*/15 * * * *', t`every 15 minutes`], ['30 2 * * *', t`nightly`], ['0 9 * * mon-fri', t`weekdays`], ['0 8 1 * *', t`first day of the month`], ['0 18 LW * *', t`last weekday of the month`]];

// Due says in words what the cron text means, with the next ten times, while one types.
function Due({at, spec, stored, set}) {
	const schedule = spec.schedule ?? {}, kind = Object.keys(starts).concat('at').find((name) => schedule[name] !== undefined) ?? 'none';

	// A manual job has no schedule, so the way back to one continues with the last that it had.
	const last = useRef();
	last.current = spec.schedule ?? last.current;
	const previous = last.current ?? stored.schedule ?? {}, {start, end, jitter, exclude, include, zone} = previous;
	const rest = JSON.parse(JSON.stringify({start, end, jitter, exclude, include, zone})), setValue = (name, value) => set({schedule: {...rest, [name]: value}});

	// An expression with a ? is probably Quartz's, so it stays when its type is corrected.
	const carried = (next) => next === 'quartz' && String(schedule.cron).includes('?') ? schedule.cron : undefined;
	const firstValue = (next) => carried(next) ?? previous[next] ?? stored.schedule?.[next] ?? starts[next] ?? new Date(Date.now() + 3_600_000).toISOString();
	const choose = (next) => next === 'none' ? set({schedule: undefined}) : setValue(next, firstValue(next));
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
			${kind !== 'none' && html`<${Calendars} schedule=${schedule} set=${(part) => set({schedule: {...schedule, ...part}})} />`}
			<${TextField} name="after" label=${t`Depends on`} hint=${t`The job waits for all of these jobs: NAME must succeed, NAME:failure must fail, and NAME:end may do either. Separate them with commas.`}
				syntax=${dependencySyntax} value=${spec.after} set=${(after) => set({after})} /></div>
		<div class="preview" role="status">${next?.problem?.status === 403 ? html`<p class="soft">${t`The preview needs permission to read all jobs of the area.`}</p>`
			: next?.problem ? html`<${Problem} error=${next.problem} />` : next?.words && html`<h2>${next.words}</h2><${ScheduleWarning} text=${next.warning} /><${Times} times=${next.times} zone=${zone || 'UTC'} />`}</div></div></section>`;
}

const Calendars = ({schedule, set}) => html`<div class="fields">
	<${TextField} name="schedule.exclude" label=${t`Excluded calendars`} hint=${t`No runs on their days. Separate names with commas.`}
		syntax=${commaSyntax} value=${schedule.exclude} set=${(exclude) => set({exclude})} />
	<${TextField} name="schedule.include" label=${t`Included calendars`} hint=${t`Runs only on their days.`}
		syntax=${commaSyntax} value=${schedule.include} set=${(include) => set({include})} /></div>`;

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
			onInput=${(e) => set({retry: {...spec.retry, most: e.target.value === '' ? undefined : Number(e.target.value)}})} /><//>
		<${TextField} name="limits" label=${t`Concurrency limits`} hint=${t`The limits that it shares with other jobs. Separate names with commas.`}
			syntax=${commaSyntax} value=${spec.limits} set=${(limits) => set({limits})} />
		<${Field} name="description" label=${t`Description`}><input value=${spec.description ?? ''} onInput=${(e) => set({description: value(e.target.value)})} /><//></div></section>`;
}
