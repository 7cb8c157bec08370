// @ts-check
// Repeats a run for its own scheduled time.
import {html} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Names} from '../ui/each.js';
import {Confirm} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {moment, num, t} from '../ui/text.js';
import {fullName, jobPath, startedText} from './jobs-data.js';

/** @typedef {{run: string, area: string, job: string, due: string, until?: string, count?: number, params?: Record<string, string>}} Run */

/** @param {{run: Run, close: () => void}} props */
export function RunAgain({run, close}) {
	const job = {area: run.area, name: run.job};
	const params = Object.entries(run.params ?? {}).map((pair) => pair.join('='));

	const start = async () => {
		const started = await call('POST', jobPath(job, '/backfill'), {run: run.run});
		if (!started.runs?.length) throw new Error(`${t`No scheduled times in this range.`}`);

		setQuery({run: started.runs[0]});
		return started;
	};

	const times = run.until && run.until !== run.due
		? t`This entry covers ${num(run.count)} skipped times. The job runs for each time of its current schedule from ${moment(run.due)} to ${moment(run.until)}.`
		: t`The job runs for the same scheduled time, ${moment(run.due)}.`;

	return html`<${Confirm} title=${t`Run ${fullName(job)} again?`} verb=${t`Run again`} action=${start} done=${startedText} close=${close}>
		<p>${times}</p>
		<p>${t`This is a backfill with the job's current definition. Jobs that depend on this one may run afterwards.`}</p>
		${params.length > 0 && html`<p>${t`It keeps the parameters of this run:`}</p><${Names} names=${params} />`}<//>`;
}
