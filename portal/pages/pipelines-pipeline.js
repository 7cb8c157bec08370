// @ts-check
// One pipeline: its status, tasks and definition.
import {html} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {useMay} from '../ui/login.js';
import {Managed} from '../ui/managed.js';
import {Answer, Table, Tabs} from '../ui/parts.js';
import {bytes, num, t} from '../ui/text.js';
import {Facts, progressMs, State, Up, usePolled} from './hosts-parts.js';
import {Actions} from './pipelines-actions.js';
import {History} from './pipelines-charts.js';
import {EditPipeline} from './pipelines-edit.js';
import {base, connectorOf, formatDuration, formatLag, formatRate, LastError, pipelineLink, pipelinePath, stateLook, useFile} from './pipelines-parts.js';
import {BlockingRecord} from './pipelines-record.js';

/** @import {TableColumn} from './hosts-parts.js' */
/** @import {Connector, Pipeline, PipelineFile, Task, Timing} from './pipelines-parts.js' */

/** @param {{name: string, url: URL}} props */
export function PipelinePage({name, url}) {
	const response = usePolled(pipelinePath(name), progressMs);
	const link = pipelineLink(name);
	const tabs = [{name: t`Status`, href: link, Page: Overview}, {name: t`Definition`, href: `${link}?show=definition`, Page: Definition}];
	if (useMay('changes', 'pipeline') !== false) tabs.push({name: t`Edit`, href: `${link}?show=edit`, Page: EditPipeline});
	const current = tabs.find((tab) => tab.href === `${link}?show=${url.searchParams.get('show')}`) ?? tabs[0];

	return html`<${Up} href=${base}>${t`Pipelines`}<//><${Answer} of=${response}>${(/** @type {Pipeline} */ pipeline) => html`
		<div class="row"><h1 class="mono">${pipeline.name}</h1><${Managed} list="pipelines" item=${pipeline} explain /><${Actions} pipeline=${pipeline} /></div>
		<p class="row lead"><${State} look=${stateLook(pipeline)} />
			<span class="soft"><${ConnectorLink} of=${pipeline.spec.source} /> → <${ConnectorLink} of=${pipeline.spec.sink} /></span></p>
		${pipeline.reason && html`<p class="note wraps ${pipeline.state === 'failed' ? 'bad' : 'warn'}">${pipeline.reason}
			${isAboutMessaging(pipeline) && html`<br /><a href="/portal/messages">${t`Create and bind queues and topics`}</a>`}</p>`}
		<${Tabs} label=${t`Pipeline`} at=${current.href} tabs=${tabs.map((tab) => [tab.name, tab.href])} />
		<${current.Page} pipeline=${pipeline} />`}<//>`;
}

/** @param {Pipeline} pipeline The reason of a pending pipeline begins with the field at fault. */
const isAboutMessaging = ({state, reason = ''}) => state === 'pending' && /^\S+\.(queue|group|topic):/.test(reason);

/** @param {{of: Connector}} props */
function ConnectorLink({of}) {
	const name = of.queue ?? of.topic;
	return name ? html`<a href="/portal/messages/${of.queue ? 'queues' : 'topics'}/${segmentOf(name)}">${connectorOf(of)}</a>` : connectorOf(of);
}

/** @param {{pipeline: Pipeline}} props */
function Overview({pipeline}) {
	const {counts, backlog, retained_bytes: retained, unread_bytes: unread, last_error: error} = pipeline;
	const errorTopic = pipeline.spec.on_error?.topic;

	return html`${pipeline.blocking && html`<${BlockingRecord} pipeline=${pipeline} />`}
		<div class="halves">
			<section class="first"><h2>${t`Progress`}</h2><${Facts} facts=${[
				[t`Records/s`, formatRate(pipeline)],
				[t`Time lag`, formatLag(pipeline)],
				[t`Backlog`, (backlog || pipeline.queue_empty) && num(backlog)],
				[t`Unread in files`, unread && bytes(unread)],
				[t`Retained database log`, retained && bytes(retained)],
				[t`AMQP messages`, pipeline.converts_amqp && t`Become events with text headers, because keep_amqp is false`],
				[t`Last applied by`, pipeline.owner],
				[t`Last error`, error && error !== pipeline.reason && html`<${LastError} of=${{...pipeline, reason: ''}} />`],
			]} /></section>
			<section class="first"><h2>${t`Records since the last reset`}</h2><${Facts} facts=${[
				[t`Read from the source`, num(counts.read)],
				[t`Written to the sink`, num(counts.written)],
				[t`Filtered out`, num(counts.filtered)],
				[t`Dropped to end a loop`, counts.looped && num(counts.looped)],
				[t`Bad records`, html`${num(counts.errors)}
					${errorTopic && html` → <a class="mono" href="/portal/messages/topics/${segmentOf(errorTopic)}">${errorTopic}</a>`}`],
			]} /></section></div>
		<${History} name=${pipeline.name} />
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
		[t`Wait for records`, ({read}) => formatTiming(read), 'num'],
		[t`Steps time`, ({steps}) => formatTiming(steps), 'num'],
		[t`Write time`, ({write}) => formatTiming(write), 'num'],
		[t`Last error`, (task) => html`<${LastError} of=${task} />`],
	];
	return html`<${Table} label=${t`Tasks`} rows=${tasks} columns=${columns} />
		<p class="soft">${t`Times are the mean and the maximum per batch since the previous heartbeat. Write time includes retries and pauses of the sink.`}</p>`;
}

/** @param {{pipeline: Pipeline}} props */
function Definition({pipeline}) {
	const {name, spec} = pipeline;

	return html`<section class="first">
		<p class="row intro"><span class="soft">${t`Confidential values are hidden.`}</span>
			${Boolean(spec.steps?.length) && html`<a class="button push" href="${base}?show=try&from=${encodeURIComponent(name)}">${t`Try these steps`}</a>`}</p>
		<${Answer} of=${useFile(pipeline)}>${(/** @type {PipelineFile} */ {text}) => html`<pre class="command mono">${text}</pre>`}<//></section>`;
}
