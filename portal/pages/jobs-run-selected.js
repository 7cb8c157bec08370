// @ts-check
// Starts a run of each job that is selected in the list.
import {html} from '../lib/preact.js';
import {callEach, Names} from '../ui/each.js';
import {Confirm} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {fullName, jobPath} from './jobs-data.js';

/** @typedef {{area: string, name: string, concurrency?: string}} Job */

/**
 * RunSelected stays open if some jobs fail to start. Another attempt leaves out those that have started.
 * @param {{jobs: Job[], done: () => void, close: () => void}} props
 */
export function RunSelected({jobs, done, close}) {
	const replacing = jobs.filter((job) => job.concurrency === 'replace');
	const start = () => callEach(jobs, fullName, (job) => call('POST', jobPath(job, '/run'), {})).then(done);

	return html`<${Confirm} title=${many(jobs.length, 'Run 1 job now?', 'Run {} jobs now?')} verb=${t`Run`} danger=${replacing.length > 0}
			action=${start} done=${many(jobs.length, '1 run was started.', '{} runs were started.')} close=${close}>
		<p>${t`Each of these jobs runs once, with its default parameters:`}</p>
		<${Names} names=${jobs.map(fullName)} />
		${replacing.length > 0 && html`<div class="note warn"><p>${t`This kills any active run of these jobs, since a new run replaces it:`}</p>
			<${Names} names=${replacing.map(fullName)} /></div>`}<//>`;
}
