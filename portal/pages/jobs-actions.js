// What one does with a job by hand: run it now, or for due times of the past.
import {html, useState} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Field, Form, Problem} from '../ui/parts.js';
import {call, useCheck} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {jobPath, readPairs, wallTime} from './jobs-data.js';

// useParams has a field for each parameter that the job knows, and lines for others.
function useParams(job) {
	const [known, set] = useState(job.params ?? {}), [more, write] = useState('');
	const fields = html`${Object.keys(known).map((name) => html`<${Field} name="params.${name}" label=${name}>
			<input class="mono" value=${known[name]} onInput=${(e) => set({...known, [name]: e.target.value})} /><//>`)}
		<${Field} name="params" label=${t`Additional parameters`} hint=${t`One per line, such as day=monday.`}>
			<textarea class="mono" rows="2" spellcheck="false" value=${more} onInput=${(e) => write(e.target.value)}></textarea><//>`;
	return [{...known, ...readPairs(more)}, fields];
}

export function RunNow({job, close}) {
	const [params, fields] = useParams(job);
	const submit = () => call('POST', jobPath(job, '/run'), {params}).then((run) => { setTimeout(() => setQuery({run: run.run})); return run; });
	return html`<${Form} title=${t`Run ${job.name} now`} verb=${t`Run`} submit=${submit} close=${close}>${fields}<//>`;
}

const dayText = (daysAgo) => {
	const day = new Date(Date.now() - daysAgo * 86_400_000);
	return new Date(day - day.getTimezoneOffset() * 60_000).toISOString().slice(0, 11) + '00:00';
};

// Backfill shows which due times it is about before anything runs.
export function Backfill({job, close}) {
	const [from, setFrom] = useState(dayText(1)), [until, setUntil] = useState(dayText(0)), [params, fields] = useParams(job);
	const body = from && until && {from: new Date(from).toISOString(), until: new Date(until).toISOString(), params}, path = jobPath(job, '/backfill');
	const plan = useCheck(path, body && {...body, dry_run: true}), times = plan?.times ?? [];
	return html`<${Form} title=${t`Backfill ${job.name}`} verb=${times.length ? many(times.length, 'Start 1 run', 'Start {} runs') : t`Run`} ready=${times.length > 0}
			submit=${() => call('POST', path, body)} close=${close}>
		<div class="fields"><${Field} name="from" label=${t`From`}><input type="datetime-local" value=${from} onInput=${(e) => setFrom(e.target.value)} /><//>
			<${Field} name="until" label=${t`Until`}><input type="datetime-local" value=${until} onInput=${(e) => setUntil(e.target.value)} /><//></div>
		${fields}${plan?.problem && html`<${Problem} error=${plan.problem} />`}
		${plan?.times && html`<p class="note" role="status">${!times.length ? t`No scheduled times in this range.` : times.length === 1 ? wallTime(times[0].at, job.schedule.zone)
			: t`${many(times.length, '1 scheduled time', '{} scheduled times')}, from ${wallTime(times[0].at, job.schedule.zone)} to ${wallTime(times.at(-1).at, job.schedule.zone)}`}</p>`}<//>`;
}
