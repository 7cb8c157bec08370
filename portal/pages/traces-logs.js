// @ts-check
// Log records: search and follow.
import {html, useEffect, useLayoutEffect, useMemo, useRef, useState} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Answer, Dialog, Problem} from '../ui/parts.js';
import {plainText} from '../ui/terminal.js';
import {language, many, t} from '../ui/text.js';
import {Facts, useFields, usePolled} from './hosts-parts.js';
import {Attributes, Choice, linkTo, mono, Omissions, OriginAttributes, Range, rangeOf, traceLink} from './traces-parts.js';

/** @import {InputEvent} from './hosts-parts.js' */
/** @import {Attribute, Coverage, Origin} from './traces-parts.js' */
/**
 * @typedef {Origin & {time: string, service: string, host?: string, level?: string, body: string, trace_id?: string, span_id?: string,
 *   attributes?: Attribute[], event_name?: string, severity_text?: string}} LogRecord
 */
/** @typedef {Coverage & {records: LogRecord[], cursor: string}} LogList */
/** @typedef {Record<string, string | null>} Filter */

const logsApi = '/v1/logs';
const maxRecords = 500;
const followWait = '8s'; // well below the timeout of a request
const timeFormat = new Intl.DateTimeFormat(language, {
	month: '2-digit', day: '2-digit', hour: '2-digit', minute: '2-digit', second: '2-digit', fractionalSecondDigits: 3, hourCycle: 'h23',
});

/** @param {{url: URL}} props */
export function Logs({url}) {
	const [searches, setSearches] = useState(0); // the same search can be repeated
	const get = (/** @type {string} */ name) => url.searchParams.get(name) ?? '';
	const words = {service: get('service'), host: get('host'), q: get('q'), attributes: get('attributes')};
	const filter = {...words, level: get('level'), trace_id: get('trace_id')};
	const levels = {'': t`All levels`, ...Object.fromEntries(['debug', 'info', 'warn', 'error', 'fatal'].map((level) => [level, `≥ ${level}`]))};
	const empty = Object.values(filter).some(Boolean) ? t`No log records match in this time range.`
		: t`No log records in this time range. The output of apps appears here, and so do logs that an OpenTelemetry SDK sends to ${location.origin + logsApi}.`;

	return html`<div class="row tools"><${Search} key=${JSON.stringify(words)} words=${words} searched=${() => setSearches(searches + 1)} />
			<${Choice} label=${t`Lowest level`} name="level" value=${filter.level} options=${levels} />
			${!filter.trace_id && html`<${Range} url=${url} />`}
			<label class="push"><input type="checkbox" checked=${get('follow') !== ''}
				onChange=${(/** @type {InputEvent} */ e) => setQuery({follow: e.target.checked ? 'true' : ''})} />${t`Follow`}</label></div>
		${filter.trace_id && html`<p class="row tools">
			<span>${t`Logs of the trace ${html`<a class="mono" href=${traceLink(filter.trace_id)}>${filter.trace_id}</a>`}`}</span>
			<button class="bare" onClick=${() => setQuery({trace_id: ''}, false)}>${t`All logs`}</button></p>`}
		<${LogRecords} key=${searches} filter=${filter} since=${filter.trace_id ? '' : rangeOf(url)} follow=${get('follow') !== ''} empty=${empty} />`;
}

/** @param {{words: {service: string, host: string, q: string, attributes: string}, searched: () => void}} props */
function Search({words, searched}) {
	const {fields, input} = useFields(words);
	const submit = (/** @type {Event} */ e) => {
		e.preventDefault();
		setQuery({service: fields.service.trim(), host: fields.host.trim(), q: fields.q.trim(), attributes: fields.attributes.trim()});
		searched();
	};
	return html`<form class="inline" onSubmit=${submit}>
		<input type="search" aria-label=${t`Words`} placeholder=${t`Words`} ...${input('q')} />
		<input class="narrow" aria-label=${t`Service`} placeholder=${t`Service`} ...${input('service')} />
		<input class="narrow" aria-label=${t`Host`} placeholder=${t`Host`} ...${input('host')} />
		<input class="narrow" aria-label=${t`Attributes`} placeholder=${t`attribute=value`} ...${input('attributes')} />
		<button>${t`Search`}</button></form>`;
}

/** @param {{filter: Filter, span?: string, since?: string, follow?: boolean, empty: unknown}} props With span, only its records are shown. */
export function LogRecords({filter, span, since, follow, empty}) {
	const response = usePolled(linkTo(logsApi, {...filter, since, limit: maxRecords}), 0);
	return html`<${Answer} of=${response}>${(/** @type {LogList} */ found) => html`
		<${Tail} key=${found} found=${found} filter=${filter} span=${span} follow=${follow} empty=${empty} />`}<//>`;
}

/**
 * Tail shows the result of a search, and while it follows appends what arrives after the cursor.
 * @param {{found: LogList, filter: Filter, span?: string, follow?: boolean, empty: unknown}} props
 */
function Tail({found, filter, span, follow, empty}) {
	const [list, setList] = useState({...found, records: found.records ?? [], dropped: 0});
	const next = usePolled(Boolean(follow) && linkTo(logsApi, {...filter, after: list.cursor, wait: followWait, limit: maxRecords}), 1000);
	const arrived = /** @type {LogList | null} */ (next.data);
	useEffect(() => {
		if (!arrived) return;
		setList((old) => {
			const all = [...old.records, ...arrived.records ?? []], excess = Math.max(0, all.length - maxRecords);
			return {...arrived, incomplete: old.incomplete, records: all.slice(excess), dropped: old.dropped + excess};
		});
	}, [arrived]);

	const records = useMemo(() => list.records.filter((record) => !span || record.span_id === span), [list, span]);

	return html`<${Omissions} of=${list} />${next.error && html`<${Problem} error=${next.error} />`}
		${records.length ? html`<${Lines} records=${records} firstKey=${list.dropped} inTrace=${Boolean(filter.trace_id)} />` : html`<p class="empty">${empty}</p>`}
		${list.records.length === maxRecords && html`<p class="soft lead">${many(maxRecords, 'Only the newest record is shown.', 'Only the newest {} records are shown.')}</p>`}`;
}

/**
 * Lines stays at the newest record, unless the user has scrolled up.
 * @param {{records: LogRecord[], firstKey: number, inTrace: boolean}} props
 */
function Lines({records, firstKey, inTrace}) {
	const box = useRef(/** @type {HTMLElement | null} */ (null)), atEnd = useRef(true);
	const [opened, open] = useState(/** @type {LogRecord | null} */ (null));
	useLayoutEffect(() => {
		if (box.current && atEnd.current) box.current.scrollTop = box.current.scrollHeight;
	}, [records]);
	const scrolled = (/** @type {InputEvent} */ {target}) => {
		atEnd.current = target.scrollHeight - target.scrollTop - target.clientHeight < 30;
	};

	return html`<ol class="log-lines records mono" tabindex="0" aria-label=${t`Logs`} ref=${box} onScroll=${scrolled}>
		${records.map((record, i) => html`<${Line} key=${firstKey + i} record=${record} inTrace=${inTrace} open=${open} />`)}</ol>
		${opened && html`<${RecordDetails} record=${opened} close=${() => open(null)} />`}`;
}

/** @param {{record: LogRecord, inTrace: boolean, open: (record: LogRecord) => void}} props */
function Line({record, inTrace, open}) {
	return useMemo(() => {
		const source = [record.service, record.host].filter(Boolean).join(' ');
		const link = record.trace_id && (!inTrace || record.span_id) && traceLink(record.trace_id, record.span_id);
		return html`<li class=${record.level}><time datetime=${record.time}>${timeFormat.format(new Date(record.time))}</time>
			<span class="level">${record.level}</span>
			<button class="source" title=${source} onClick=${() => open(record)}>${source}</button>
			<span><span class="text">${plainText(record.body)}</span>
				<span class="soft text">${record.attributes?.map(({key, value}) => ` ${key}=${value}`).join('')}</span>
				${link && html`<span class="soft"> <a href=${link}>${inTrace ? t`span` : t`trace`}</a></span>`}</span></li>`;
	}, [record]);
}

/** @param {{record: LogRecord, close: () => void}} props */
const RecordDetails = ({record, close}) => html`<${Dialog} label=${t`Log record`} close=${close}>
	<form method="dialog" class="row"><h1>${t`Log record`}</h1><button class="push">${t`Close`}</button></form>
	<p class="mono wraps">${plainText(record.body)}</p>
	<${Facts} facts=${[
		[t`Severity`, mono(record.severity_text || record.level)], [t`Logger`, mono(record.scope, record.scope_version)],
		[t`Event name`, mono(record.event_name)],
		[t`Trace ID`, record.trace_id && html`<a class="mono" href=${traceLink(record.trace_id, record.span_id)} onClick=${close}>${record.trace_id}</a>`],
	]} />
	${Boolean(record.attributes?.length) && html`<${Attributes} title=${t`Attributes`} attributes=${record.attributes} />`}
	<${OriginAttributes} of=${record} /><//>`;
