// @ts-check
// The search for traces. Its conditions are the parameters of the URL.
import {html, useRef} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Answer, Field} from '../ui/parts.js';
import {many, t} from '../ui/text.js';
import {useFields, usePolled} from './hosts-parts.js';
import {api, linkTo, MatchTable, Omissions, ranges} from './traces-parts.js';
import {Scatter} from './traces-scatter.js';

/** @import {Coverage, Match, NamedFigures} from './traces-parts.js' */
/** @typedef {typeof defaults} Conditions */

const defaults = {
	service: '', operation: '', status: '', min_duration: '', max_duration: '', attributes: '',
	range: '1h', from: '', to: '', order: 'newest', limit: '100',
};
const names = /** @type {(keyof Conditions)[]} */ (Object.keys(defaults));

const statuses = () => ({'': t`Any status`, error: t`With an error`, ok: t`Without an error`});
const searchRanges = () => ({'5m': t`5 minutes`, '15m': t`15 minutes`, ...ranges(), custom: t`Custom range`});

/** @param {URL} url */
function conditionsOf(url) {
	const conditions = {...defaults};
	for (const name of names) conditions[name] = url.searchParams.get(name) || defaults[name];

	if (!Object.hasOwn(statuses(), conditions.status)) conditions.status = defaults.status;
	if (!Object.hasOwn(searchRanges(), conditions.range)) conditions.range = defaults.range;
	if (conditions.from || conditions.to) conditions.range = 'custom';
	return conditions;
}

/** @param {Conditions} conditions */
const periodOf = ({range, from, to}) => range === 'custom' ? {from, to} : {since: range};

/**
 * localTime formats a time for a datetime-local input.
 * @param {string | number} time
 */
function localTime(time) {
	const date = new Date(time);
	return new Date(date.getTime() - 60_000 * date.getTimezoneOffset()).toJSON()?.slice(0, 19) ?? '';
}

/**
 * durationOf accepts a duration as the portal prints it, and takes a bare number for milliseconds.
 * @param {string} text
 */
const durationOf = (text) => text.replace(/\s/g, '').replace(/min$/, 'm').replace(/^[\d.]+$/, '$&ms');

/** @param {{url: URL}} props */
export function TraceSearch({url}) {
	const conditions = conditionsOf(url), {status, order, limit} = conditions;
	const query = {...conditions, status: '', range: '', ...periodOf(conditions), failed: status === 'error', succeeded: status === 'ok'};
	const response = usePolled(linkTo(api, query), 0);

	// The form keeps its focus after its own search, and is reset when the URL changes otherwise.
	const form = useRef({key: 0, search: url.search});
	if (form.current.search !== location.search) form.current = {key: form.current.key + 1, search: url.search};

	const search = (/** @type {Conditions} */ next) => {
		if (names.every((name) => next[name] === conditions[name])) response.reload();
		else setQuery(Object.fromEntries(names.map((name) => [name, next[name] === defaults[name] ? '' : next[name]])), false);
		form.current.search = location.search;
	};
	/** @type {(count: number) => string} */
	const summary = (count) => {
		if (count < Number(limit)) return many(count, '1 trace', '{} traces');
		return order === 'slowest' ? many(count, 'The slowest trace', 'The {} slowest traces') : many(count, 'The newest trace', 'The {} newest traces');
	};

	return html`<${SearchForm} key=${form.current.key} conditions=${conditions} search=${search} />
		<${Omissions} of=${response.data} />
		<${Answer} of=${response} none=${(/** @type {{traces?: Match[]}} */ {traces}) => !traces?.length} empty=${t`No traces match in this time range.`}>
			${(/** @type {Coverage & {traces: Match[]}} */ {traces}) => html`<section class="first"><h2>${summary(traces.length)}</h2>
				<p class="soft">${t`Each trace is shown with its longest span that meets all conditions. A red square is a span that failed.`}</p>
				<${Scatter} traces=${traces} /><${MatchTable} label=${t`Find traces`} traces=${traces} withID /></section>`}<//>`;
}

/**
 * Suggestions offers the services of a period, and the operations of the chosen one.
 * @param {{service: string, period: object}} props
 */
function Suggestions({service, period}) {
	const services = /** @type {{services?: NamedFigures[]} | null} */ (usePolled(linkTo(`${api}/services`, {...period}), 0).data)?.services ?? [];
	const metrics = usePolled(services.some(({name}) => name === service) && linkTo(`${api}/metrics`, {service, ...period}), 0);
	const operations = /** @type {{operations?: NamedFigures[]} | null} */ (metrics.data)?.operations ?? [];

	// "(other)" sums the names beyond a limit. No span has that name.
	const options = (/** @type {NamedFigures[]} */ list) => list.map(({name}) => name !== '(other)' && html`<option value=${name} />`);
	return html`<datalist id="trace-services">${options(services)}</datalist><datalist id="trace-operations">${options(operations)}</datalist>`;
}

/** @param {{conditions: Conditions, search: (conditions: Conditions) => void}} props */
function SearchForm({conditions, search}) {
	const from = conditions.from || (Date.parse(conditions.to) || Date.now()) - 3_600_000;
	const {fields, input} = useFields({...conditions, from: localTime(from), to: localTime(conditions.to)});
	const isCustom = fields.range === 'custom';

	const submit = (/** @type {Event} */ e) => {
		e.preventDefault();
		const utc = (/** @type {string} */ time) => isCustom && time ? new Date(time).toJSON() ?? time : '';
		search({
			...fields, service: fields.service.trim(), attributes: fields.attributes.trim(), from: utc(fields.from), to: utc(fields.to),
			min_duration: durationOf(fields.min_duration), max_duration: durationOf(fields.max_duration),
		});
	};
	/** @type {(name: keyof Conditions, options: Record<string, unknown>) => unknown} */
	const select = (name, options) => html`<select value=${fields[name]} onChange=${input(name).onInput}>
		${Object.entries(options).map(([value, text]) => html`<option value=${value}>${text}</option>`)}</select>`;

	return html`<form class="trace-search" onSubmit=${submit}>
		<${Field} name="service" label=${t`Service`}><input list="trace-services" placeholder=${t`All services`} ...${input('service')} /><//>
		<${Field} name="operation" label=${t`Operation`}><input list="trace-operations" placeholder=${t`All operations`} ...${input('operation')} /><//>
		<${Field} name="min_duration" label=${t`Minimum duration`}><input placeholder=${t`such as ${'100ms'}`} ...${input('min_duration')} /><//>
		<${Field} name="max_duration" label=${t`Maximum duration`}><input placeholder=${t`such as ${'1.5s'}`} ...${input('max_duration')} /><//>
		<${Field} name="status" label=${t`Status`}>${select('status', statuses())}<//>
		<${Field} name="since" label=${t`Time range`}>${select('range', searchRanges())}<//>
		${isCustom && html`<${Field} name="from" label=${t`Start time`}><input type="datetime-local" step="1" required ...${input('from')} /><//>
			<${Field} name="to" label=${t`End time`} hint=${t`Leave empty to search up to now.`}><input type="datetime-local" step="1" ...${input('to')} /><//>`}
		<${Field} name="attributes" label=${t`Attributes`}><input type="search" placeholder=${t`such as ${'order.id=4711 user.name="Ann Lee"'}`} ...${input('attributes')} /><//>
		<${Field} name="order" label=${t`Sort order`}>${select('order', {newest: t`Newest first`, slowest: t`Slowest first`})}<//>
		<${Field} name="limit" label=${t`Maximum results`}><input type="number" min="1" max="1000" required ...${input('limit')} /><//>
		<button class="main">${t`Search`}</button>
		<${Suggestions} service=${fields.service.trim()} period=${periodOf(isCustom ? conditions : fields)} /></form>`;
}
