// @ts-check
// One service: its charts, operations, traces and sampling rate.
import {html, useState} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {checkUnchanged, useEdit} from '../ui/edit.js';
import {Managed} from '../ui/managed.js';
import {Answer, Field, Form, Table} from '../ui/parts.js';
import {useAllowed} from '../ui/rights.js';
import {call} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {Up, usePolled} from './hosts-parts.js';
import {Charts} from './traces-charts.js';
import {api, base, Choice, errorRate, figureCells, linkTo, MatchTable, Omissions, Range, rangeOf, refreshMs} from './traces-parts.js';

/** @import {InputEvent} from './hosts-parts.js' */
/** @import {Metrics} from './traces-charts.js' */
/** @import {Coverage, Match, NamedFigures} from './traces-parts.js' */
/** @typedef {{default: number, services: {service: string, rate: number}[]}} SamplingList */

/**
 * stepsFor lists the steps that the server offers for a time range, the finest first.
 * @param {number} hours
 * @returns {Record<string, unknown>}
 */
const stepsFor = (hours) => ({...hours <= 24 && {minute: t`By minute`}, ...hours <= 720 && {hour: t`By hour`}, day: t`By day`});

/** @type {(total: Metrics['total'], ofOperation: boolean) => unknown} */
function summarize(total, ofOperation) {
	const count = ofOperation ? many(total.count, '1 span', '{} spans') : many(total.count, '1 request', '{} requests');
	return total.count ? t`${count}, of which ${errorRate(total)} failed.` : t`${count} in this time range.`;
}

/** @param {{name: string, url: URL}} props */
export function ServicePage({name, url}) {
	const since = rangeOf(url), hours = parseFloat(since), operation = url.searchParams.get('operation');
	const steps = stepsFor(hours), step = Object.keys(steps).find((value) => value === url.searchParams.get('step')) ?? Object.keys(steps)[0];
	const selection = {service: name, operation, since};
	const response = usePolled(linkTo(`${api}/metrics`, {...selection, step}), refreshMs);
	const range = url.searchParams.get('range');

	return html`<${Up} href=${linkTo(base, {range})}>${t`Traces and logs`}<//><h1 class="mono name">${name}</h1>
		<div class="row tools"><${Range} url=${url} /><${Choice} label=${t`Resolution`} name="step" value=${step} options=${steps} />
			${operation && html`<span class="mono one-line">${operation}</span><button class="bare" onClick=${() => setQuery({operation: ''})}>${t`All operations`}</button>`}
			<a class="push" href=${linkTo(`${base}/search`, {service: name, operation, range})}>${t`Find traces`}</a>
			<a href=${linkTo(`${base}/logs`, {service: name, range})}>${t`Logs`}</a><${Sampling} service=${name} /></div>
		<${Omissions} of=${response.data} />
		<${Answer} of=${response} none=${(/** @type {Metrics} */ metrics) => !metrics.operations?.length} empty=${t`This service sent no spans in this time range.`}>
			${(/** @type {Metrics} */ metrics) => html`
				<p class="lead">${summarize(metrics.total, Boolean(operation))}</p>
				<${Charts} service=${name} metrics=${metrics} hours=${hours} countTitle=${operation ? t`Spans` : t`Requests`} />
				<${Operations} operations=${metrics.operations} selected=${operation} />`}<//>
		<div class="halves">
			<${Matches} title=${t`Slowest traces`} query=${{...selection, order: 'slowest'}} empty=${t`No traces are stored for this time range.`} />
			<${Matches} title=${t`Failed traces`} query=${{...selection, failed: true}} empty=${t`No failed traces are stored for this time range.`} /></div>`;
}

/** @param {{operations: NamedFigures[], selected: string | null}} props */
function Operations({operations, selected}) {
	const columns = [[t`Operation`, (/** @type {NamedFigures} */ row) => html`<span class="mono">${row.name}</span>`], ...figureCells(t`Spans`)];
	return html`<section class="operations figures"><h2>${t`Operations`}</h2>
		<${Table} label=${t`Operations`} columns=${columns} rows=${operations} selected=${operations.find((row) => row.name === selected)}
			open=${(/** @type {NamedFigures} */ row) => setQuery({operation: row.name === selected ? '' : row.name})} /></section>`;
}

/**
 * Matches does not poll, because a search reads stored spans.
 * @param {{title: unknown, query: object, empty: unknown}} props
 */
function Matches({title, query, empty}) {
	const response = usePolled(linkTo(api, {limit: 10, ...query}), 0);

	return html`<section><div class="row"><h2>${title}</h2><button class="bare push" onClick=${response.reload}>${t`Refresh`}</button></div>
		<${Omissions} of=${response.data} />
		<${Answer} of=${response} none=${(/** @type {{traces?: Match[]}} */ {traces}) => !traces?.length} empty=${empty}>
			${(/** @type {Coverage & {traces: Match[]}} */ {traces}) => html`<${MatchTable} label=${title} traces=${traces} />`}<//></section>`;
}

/** @type {(rate: number) => number} */
const percentOf = (rate) => Number((100 * rate).toPrecision(15));

/**
 * rateOf rounds away the error of the division, which would store 0.7 % as 0.006999999999999999.
 * @param {string} percent
 */
const rateOf = (percent) => Number((Number(percent) / 100).toPrecision(15));

/** @type {(list: SamplingList, service: string) => number | undefined} */
const ownRate = (list, service) => list.services?.find((entry) => entry.service === service)?.rate;

/** @param {{service: string}} props */
function Sampling({service}) {
	const response = usePolled(`${api}/sampling`, refreshMs), [editing, setEditing] = useState(false);
	const list = /** @type {SamplingList | null} */ (response.data);
	const maySet = useAllowed('admin', `telemetry/${service}`);
	if (!list) return response.error && html`<span class="soft">${t`Sampling: unknown`}</span>`;

	const own = ownRate(list, service);
	return html`<span class="soft">${own === undefined ? t`Sampling: ${percentOf(list.default)} % (default)` : t`Sampling: ${percentOf(own)} %`}</span>
		<${Managed} list="sampling" item=${{service: own === undefined ? '' : service}} />
		${maySet && html`<button data-writes onClick=${() => setEditing(true)}>${t`Set sampling …`}</button>`}
		${editing && html`<${SamplingForm} service=${service} rate=${own} close=${() => setEditing(false)} />`}`;
}

/**
 * A rate has no revision, so it serves as one itself.
 * @param {{service: string, rate?: number, close: () => void}} props
 */
function SamplingForm({service, rate, close}) {
	const edit = useEdit({value: rate === undefined ? '' : String(percentOf(rate)), revision: rate});
	const submit = async () => {
		checkUnchanged(edit.revision, ownRate(await call('GET', `${api}/sampling`), service));

		if (edit.value === '') return call('DELETE', linkTo(`${api}/sampling`, {service}));
		return call('PUT', linkTo(`${api}/sampling`, {new: edit.revision === undefined}), {service, rate: rateOf(edit.value)});
	};
	const done = edit.value === '' ? t`${service} has the default sampling rate.` : t`The sampling rate of ${service} is ${edit.value} %.`;

	return html`<${Form} title=${t`Sampling rate`} verb=${t`Save`} done=${done} edit=${edit} ready=${edit.changed} submit=${submit} close=${close}>
		<${Managed} list="sampling" item=${{service}} explain />
		<p class="soft">${t`The service applies the rate, so its SDK needs a remote sampler. NekoQ stores every span that it receives.`}</p>
		<${Field} name="rate" label=${t`Percentage of traces to record`} hint=${t`Leave empty for the default rate.`}>
			<input type="number" min="0" max="100" step="any" value=${edit.value}
				onInput=${(/** @type {InputEvent} */ e) => edit.write(e.target.value)} /><//><//>`;
}
