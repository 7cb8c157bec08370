// What one does with a job by hand: run it now, or for due times of the past.
import {html, useMemo, useState} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {PairsField} from '../ui/parsed.js';
import {Field, Form, Problem} from '../ui/parts.js';
import {call, useCheck} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {isSame} from '../ui/values.js';
import {fullName, jobPath, startedText, wallTime} from './jobs-data.js';
import {TextField, textSyntax} from './jobs-fields.js';

// useParams has a field for each parameter that the job knows, and lines for others. It returns only those that the user has
// set, since overriding a parameter needs the permissions of the job's target.
function useParams(job) {
	const [typed, type] = useState({}), [more, setMore] = useState(undefined), defaults = job.params ?? {};
	const fields = html`${Object.entries(defaults).map(([name, value]) => html`<${TextField} key=${name} name="params.${name}" label=${name} syntax=${textSyntax}
			rows=${value.includes('\n') ? 3 : undefined} value=${Object.hasOwn(typed, name) ? typed[name] : value} set=${(text) => type({...typed, [name]: text})} />`)}
		<${PairsField} name="params" label=${t`Additional parameters`} hint=${t`One per line, such as day=monday.`} pairs=${more} set=${setMore} />`;
	const changed = Object.entries(typed).filter(([name, value]) => value !== defaults[name]);
	return [{...Object.fromEntries(changed), ...more}, fields];
}

export function RunNow({job, close}) {
	const [params, fields] = useParams(job);
	const submit = () => call('POST', jobPath(job, '/run'), {params}).then((run) => { setTimeout(() => setQuery({run: run.run})); return run; });
	return html`<${Form} title=${t`Run ${fullName(job)} now`} verb=${t`Run`} done=${t`A run of ${fullName(job)} was started.`} submit=${submit} close=${close}>
		<p>${t`The run's scheduled time is the present time.`} ${job.concurrency === 'replace' && t`It kills any run of this job that is still active.`}</p>${fields}<//>`;
}

const dayText = (daysAgo) => {
	const day = new Date(Date.now() - daysAgo * 86_400_000);
	return new Date(day - day.getTimezoneOffset() * 60_000).toISOString().slice(0, 11) + '00:00';
};

// Backfill shows which due times it is about before anything runs.
export function Backfill({job, close}) {
	const [from, setFrom] = useState(dayText(1)), [until, setUntil] = useState(dayText(0)), [params, fields] = useParams(job);
	const body = from && until && {from: new Date(from).toISOString(), until: new Date(until).toISOString(), params}, path = jobPath(job, '/backfill');
	const answer = useCheck(path, body && {...body, dry_run: true});

	// Until the next answer comes, the last one counts the runs of another period.
	const answered = useMemo(() => body, [answer]), plan = isSame(answered, body) ? answer : null, times = plan?.times ?? [];
	const submit = async () => {
		const started = await call('POST', path, body);
		if (!started.runs?.length) throw new Error(t`No scheduled times in this range.`);
		return started;
	};
	return html`<${Form} title=${t`Backfill ${fullName(job)}`} verb=${times.length ? many(times.length, 'Start 1 run', 'Start {} runs') : t`Run`} ready=${times.length > 0}
			submit=${submit} done=${startedText} close=${close}>
		<div class="fields"><${Field} name="from" label=${t`From`}><input type="datetime-local" value=${from} onInput=${(e) => setFrom(e.target.value)} /><//>
			<${Field} name="until" label=${t`Until`}><input type="datetime-local" value=${until} onInput=${(e) => setUntil(e.target.value)} /><//></div>
		${fields}${plan?.problem && html`<${Problem} error=${plan.problem} />`}
		${plan?.times && html`<p class="note" role="status">${!times.length ? t`No scheduled times in this range.` : times.length === 1 ? wallTime(times[0].at, job.schedule.zone)
			: t`${many(times.length, '1 scheduled time', '{} scheduled times')}, from ${wallTime(times[0].at, job.schedule.zone)} to ${wallTime(times.at(-1).at, job.schedule.zone)}`}</p>`}<//>`;
}
