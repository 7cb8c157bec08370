// @ts-check
// Pipelines, the runtimes that run them, and a page to try steps.
import {html} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Tabs, When} from '../ui/parts.js';
import {t} from '../ui/text.js';
import {formatLabels, LabelList, refreshMs, State} from './hosts-parts.js';
import {NewPipeline} from './pipelines-edit.js';
import {api, base, connectorOf, formatLag, formatRate, LastError, pipelineLink, secondsOf, stateLook} from './pipelines-parts.js';
import {PipelinePage} from './pipelines-pipeline.js';
import {TrySteps} from './pipelines-try.js';

/** @import {Labels, ListColumn} from './hosts-parts.js' */
/** @import {Pipeline} from './pipelines-parts.js' */
/** @typedef {{name: string, instance: string, labels?: Labels, plugins?: string[], files?: boolean, tasks: string[] | null, last_seen: string}} Runtime */

/** @param {{url: URL, rest: string[]}} props */
export default function Section({url, rest: [name]}) {
	if (name) return html`<${PipelinePage} key=${name} name=${name} url=${url} />`;
	if (url.searchParams.get('show') === 'new') return html`<${NewPipeline} />`;

	const tabs = [
		{name: t`Pipelines`, href: base, Page: Pipelines},
		{name: t`Runtimes`, href: `${base}?show=runtimes`, Page: Runtimes},
		{name: t`Try steps`, href: `${base}?show=try`, Page: TrySteps},
	];
	const current = tabs.find((tab) => tab.href === `${base}?show=${url.searchParams.get('show')}`) ?? tabs[0];

	return html`<div class="row"><h1>${t`Pipelines`}</h1><a data-writes class="button push" href="${base}?show=new">${t`New pipeline`}</a></div>
		<${Tabs} label=${t`Pipelines`} at=${current.href} tabs=${tabs.map((tab) => [tab.name, tab.href])} />
		<section class="first"><${current.Page} url=${url} /></section>`;
}

/** @param {{url: URL}} props */
function Pipelines({url}) {
	/** @type {ListColumn<Pipeline>[]} */
	const columns = [
		{name: 'name', head: t`Pipeline`, value: (p) => p.name, cell: (p) => html`<a class="mono" href=${pipelineLink(p.name)}>${p.name}</a> <${Managed} list="pipelines" item=${p} />`},
		{name: 'state', head: t`State`, value: (p) => stateLook(p)[1], cell: (p) => html`<${State} look=${stateLook(p)} />`},
		{name: 'source', head: t`Source`, value: (p) => connectorOf(p.spec.source)},
		{name: 'sink', head: t`Sink`, value: (p) => connectorOf(p.spec.sink)},
		{name: 'rate', head: t`Records/s`, value: (p) => p.rate, cell: formatRate, num: true},
		{name: 'lag', head: t`Time lag`, value: (p) => secondsOf(p.lag), cell: formatLag, num: true},
		{name: 'bad', head: t`Bad records`, value: (p) => p.counts.errors, num: true},
		{name: 'error', head: t`Last error`, value: (p) => p.reason ?? p.last_error, cell: (p) => html`<${LastError} of=${p} />`},
	];

	return html`<p class="soft intro">${t`A pipeline reads a source, runs steps over each record and writes a sink.`}</p>
		<${List} url=${url} path=${api} field="pipelines" every=${refreshMs} columns=${columns}
			idOf=${(/** @type {Pipeline} */ p) => p.name} open=${(/** @type {Pipeline} */ p) => go(pipelineLink(p.name))}
			empty=${html`${t`No pipelines yet. Create one here, or apply a file from the command line:`}
				<pre class="command mono">nekoq pipeline apply -f orders.yaml</pre>`} />`;
}

/** @param {{url: URL}} props */
function Runtimes({url}) {
	/** @type {ListColumn<Runtime>[]} */
	const columns = [
		{name: 'name', head: t`Runtime`, value: (r) => r.name, cell: (r) => html`<span class="mono" title=${r.instance}>${r.name}</span>`},
		{name: 'labels', head: t`Labels`, value: (r) => formatLabels(r.labels), cell: (r) => html`<${LabelList} labels=${r.labels} />`},
		{name: 'plugins', head: t`Plug-ins`, value: (r) => r.plugins?.join(', ')},
		{name: 'files', head: t`Directory for files`, value: (r) => r.files ? t`yes` : t`no`},
		{name: 'tasks', head: t`Tasks`, value: (r) => r.tasks?.join(' '),
			cell: (r) => r.tasks?.map((task) => html`<a class="mono" href=${pipelineLink(task.split('/')[0])}>${task}</a> `)},
		{name: 'seen', head: t`Last heartbeat`, value: (r) => r.last_seen, cell: (r) => html`<${When} at=${r.last_seen} />`},
	];

	return html`<p class="soft intro">${t`Runtimes run the tasks of pipelines. When one stops, its tasks move to another.`}</p>
		<${List} url=${url} path="${api}/runtimes" whole field="runtimes" every=${refreshMs} columns=${columns} idOf=${(/** @type {Runtime} */ r) => r.instance}
			empty=${html`${t`No runtime is connected, so no pipeline runs. Start one:`}<pre class="command mono">nekoq connect</pre>`} />`;
}
