// @ts-check
// One pipeline: its status, tasks and definition.
import {html} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {Answer, Table, Tabs} from '../ui/parts.js';
import {bytes, num, t} from '../ui/text.js';
import {Facts, progressMs, State, Up, usePolled} from './hosts-parts.js';
import {Actions} from './pipelines-actions.js';
import {indent} from './pipelines-json.js';
import {base, connectorOf, formatDuration, formatLag, formatRate, LastError, pipelineLink, pipelinePath, stateLook, useDefinition} from './pipelines-parts.js';

/** @import {TableColumn} from './hosts-parts.js' */
/** @import {Pipeline, Task, Timing} from './pipelines-parts.js' */

/** @param {{name: string, url: URL}} props */
export function PipelinePage({name, url}) {
	const response = usePolled(pipelinePath(name), progressMs);
	const link = pipelineLink(name);
	const tabs = [{name: t`Status`, href: link, Page: Overview}, {name: t`Definition`, href: `${link}?show=definition`, Page: Definition}];
	const current = tabs.find((tab) => tab.href === `${link}?show=${url.searchParams.get('show')}`) ?? tabs[0];

	return html`<${Up} href=${base}>${t`Pipelines`}<//><${Answer} of=${response}>${(/** @type {Pipeline} */ pipeline) => html`
		<div class="row"><h1 class="mono">${pipeline.name}</h1><${Actions} pipeline=${pipeline} reload=${response.reload} /></div>
		<p class="row lead"><${State} look=${stateLook(pipeline)} />
			<span class="soft">${connectorOf(pipeline.spec.source)} → ${connectorOf(pipeline.spec.sink)}</span></p>
		${pipeline.reason && html`<p class="note wraps ${pipeline.state === 'failed' ? 'bad' : 'warn'}">${pipeline.reason}</p>`}
		<${Tabs} label=${t`Pipeline`} at=${current.href} tabs=${tabs.map((tab) => [tab.name, tab.href])} />
		<${current.Page} pipeline=${pipeline} />`}<//>`;
}

/** @param {{pipeline: Pipeline}} props */
function Overview({pipeline}) {
	const {counts, backlog, retained_bytes: retained, unread_bytes: unread, last_error: error} = pipeline;
	const errorTopic = pipeline.spec.on_error?.topic;

	return html`<div class="halves">
			<section class="first"><h2>${t`Progress`}</h2><${Facts} facts=${[
				[t`Records/s`, formatRate(pipeline)],
				[t`Time lag`, formatLag(pipeline)],
				[t`Backlog`, backlog && num(backlog)],
				[t`Unread in files`, unread && bytes(unread)],
				[t`Retained database log`, retained && bytes(retained)],
				[t`Last applied by`, pipeline.owner],
				[t`Last error`, error && error !== pipeline.reason && html`<${LastError} of=${{...pipeline, reason: ''}} />`],
			]} /></section>
			<section class="first"><h2>${t`Records since the last reset`}</h2><${Facts} facts=${[
				[t`Read from the source`, num(counts.read)],
				[t`Written to the sink`, num(counts.written)],
				[t`Filtered out`, num(counts.filtered)],
				[t`Bad records`, html`${num(counts.errors)}
					${errorTopic && html` → <a class="mono" href="/portal/messages/topics/${segmentOf(errorTopic)}">${errorTopic}</a>`}`],
			]} /></section></div>
		<section><h2>${t`Tasks`}</h2><${Tasks} tasks=${pipeline.tasks ?? []} /></section>`;
}

/** @param {Timing} [timing] */
const formatTiming = (timing) => timing ? `${formatDuration(timing.mean)} / ${formatDuration(timing.max)}` : '–';

/** @param {{tasks: Task[]}} props */
function Tasks({tasks}) {
	/** @type {TableColumn<Task>[]} */
	const columns = [
		['#', ({index}) => index],
		[t`State`, (task) => html`<${State} look=${stateLook(task)} />`],
		[t`Runtime`, ({runtime}) => html`<span class="mono">${runtime ?? '–'}</span>`],
		[t`Records/s`, formatRate, 'num'],
		[t`Time lag`, formatLag, 'num'],
		[t`Read time`, ({read}) => formatTiming(read), 'num'],
		[t`Steps time`, ({steps}) => formatTiming(steps), 'num'],
		[t`Write time`, ({write}) => formatTiming(write), 'num'],
		[t`Last error`, (task) => html`<${LastError} of=${task} />`],
	];
	return html`<${Table} label=${t`Tasks`} rows=${tasks} columns=${columns} />
		<p class="soft">${t`Times are the mean and the maximum per batch since the previous heartbeat. Read time includes the wait for records.`}</p>`;
}

/** @param {{pipeline: Pipeline}} props */
function Definition({pipeline: {name, revision, spec}}) {
	const definition = useDefinition(name, revision);

	return html`<section class="first">
		<p class="row intro"><span class="soft">${t`Confidential values are hidden. To change the pipeline, apply its file again.`}</span>
			${Boolean(spec.steps?.length) && html`<a class="button push" href="${base}?show=try&from=${encodeURIComponent(name)}">${t`Try these steps`}</a>`}</p>
		<${Answer} of=${definition}>${(/** @type {string} */ json) => html`<pre class="command mono">${indent(json)}</pre>`}<//></section>`;
}
