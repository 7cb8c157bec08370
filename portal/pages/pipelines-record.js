// @ts-check
// The bad record that has stopped a pipeline, and the ways to get past it.
import {html, useState} from '../lib/preact.js';
import {Answer, Confirm} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {bytes, num, t} from '../ui/text.js';
import {indent} from './pipelines-json.js';
import {pipelineLink, pipelinePath, useVersioned} from './pipelines-parts.js';

/** @import {Pipeline} from './pipelines-parts.js' */
/** @typedef {{fingerprint: string, stage: 'source' | 'steps' | 'sink', event: string, size: number}} BadRecord */

const keptBytes = 64 << 10;

/** @param {BadRecord} record */
export const isWhole = (record) => record.size <= keptBytes;

/** @type {(pipeline: Pipeline) => {data: BadRecord | null, error: {status: number, detail: string} | null}} */
export const useBadRecord = ({name, blocking, last_error_at: failedAt}) => useVersioned(blocking ? `${pipelinePath(name)}/bad-record` : '', failedAt);

/** @param {{pipeline: Pipeline}} props */
export function BlockingRecord({pipeline}) {
	const response = useBadRecord(pipeline), {name, blocking = 0} = pipeline;

	return html`<section class="first"><h2>${t`The record that stopped the pipeline`}</h2>
		${blocking > 1 && html`<p class="soft">${t`This is the first of ${num(blocking)} records that have stopped tasks.`}</p>`}
		${response.error?.status === 403
			? html`<p class="note wraps">${t`You do not have permission to read the data of this pipeline.`} <span class="soft">${response.error.detail}</span></p>`
			: html`<${Answer} of=${response}>${(/** @type {BadRecord} */ record) => html`<${Details} key=${record.fingerprint} name=${name} record=${record} />`}<//>`}
	</section>`;
}

/** @param {{name: string, record: BadRecord}} props */
function Details({name, record}) {
	const [skipping, setSkipping] = useState(false);
	const skip = () => call('POST', `${pipelinePath(name)}/skip`, {fingerprint: record.fingerprint});
	const causes = {
		source: t`The record was bad before it reached the steps, so no step can fix it. Skip it, or set on_error.`,
		steps: t`A step failed on this record. Fix the steps, skip the record, or set on_error.`,
		sink: t`The sink rejected what the steps made of this record. Fix the sink and restart, fix the steps, or skip the record.`,
	};

	return html`<p>${causes[record.stage]}</p>
		${!isWhole(record) && html`<p class="note warn">${t`Only the first ${bytes(keptBytes)} of ${bytes(record.size)} are kept, so the steps cannot be tried on it.`}</p>`}
		<pre class="command mono record" tabindex="0" role="group" aria-label=${t`Record`}>${isWhole(record) ? indent(record.event) : record.event}</pre>
		<div class="row lead"><a data-writes class="button" href="${pipelineLink(name)}?show=edit">${t`Edit and try the steps`}</a>
			<button data-writes class="danger" onClick=${() => setSkipping(true)}>${t`Skip the record …`}</button>
			<a download="${name}-record.json" href=${`data:application/json;charset=utf-8,${encodeURIComponent(record.event)}`}>${t`Download the record`}</a></div>
		${skipping && html`<${Confirm} title=${t`Skip this record?`} verb=${t`Skip the record`} danger word=${name} action=${skip}
			done=${t`The pipeline continues, and skips this record if it is still bad.`} close=${() => setSkipping(false)}>
			<p>${t`The pipeline drops this record if it is still bad, and keeps no copy. Download it first if you need it.`}</p><//>`}`;
}
