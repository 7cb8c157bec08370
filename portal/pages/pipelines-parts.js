// @ts-check
// Paths, types and formats that the pages of pipelines share.
import {html, useEffect, useRef, useState} from '../lib/preact.js';
import {When} from '../ui/parts.js';
import {callExact, useAction, useGet} from '../ui/server.js';
import {num, t} from '../ui/text.js';
import {fieldOf} from './pipelines-json.js';

/** @import {StateLook} from './hosts-parts.js' */
/** @typedef {{mean: string, max: string}} Timing */
/** @typedef {{queue?: string, topic?: string, postgres?: {tables?: string[]}, mysql?: {tables?: string[]}}} Connector A source or a sink. */

/**
 * @typedef {object} Status
 * @property {string} state
 * @property {string} [reason]
 * @property {string} [last_error]
 * @property {string} [last_error_at]
 * @property {number} rate
 * @property {boolean} [copying]
 * @property {string} lag
 * @property {boolean} [queue_empty]
 * @property {string} [waiting]
 * @property {number} [backlog]
 * @property {number} [retained_bytes]
 * @property {number} [unread_bytes]
 * @property {Timing} [read]
 * @property {Timing} [steps]
 * @property {Timing} [write]
 */

/** @typedef {Status & {index: number, runtime?: string}} Task */

/**
 * @typedef {Status & {name: string, revision: number, desired: string, owner?: string, blocking?: number, tasks: Task[] | null,
 *   converts_amqp?: boolean,
 *   spec: {source: Connector, sink: Connector, steps?: object[], on_error?: {topic: string}},
 *   counts: {read: number, written: number, filtered: number, looped?: number, errors: number}}} Pipeline
 */

/** @typedef {{text: string, revision: number}} PipelineFile */

export const api = '/v1/pipelines';
export const base = '/portal/pipelines';

/** @param {string} name */
export const pipelinePath = (name) => `${api}/${encodeURIComponent(name)}`;
/** @param {string} name */
export const pipelineLink = (name) => `${base}/${encodeURIComponent(name)}`;

/** @param {string} name */
export const editIdOf = (name) => `pipeline ${name}`;

/**
 * useDefinition loads a pipeline's definition as JSON text, for Answer.
 * @param {string} name
 */
export function useDefinition(name) {
	const [data, setData] = useState('');
	const {error, run} = useAction();
	const reload = () => run(async () => setData(fieldOf((await callExact('GET', pipelinePath(name))).text, 'spec') ?? '{}'));
	useEffect(() => { reload(); }, [name]);
	return {data, error, reload};
}

/**
 * useVersioned loads a path, and again whenever a version changes.
 * @param {string} path
 * @param {unknown} version
 */
export function useVersioned(path, version) {
	const response = useGet(path), loaded = useRef(version);
	useEffect(() => {
		if (loaded.current !== version) response.reload();
		loaded.current = version;
	}, [version]);
	return response;
}

/** @param {Pipeline} pipeline */
export const useFile = ({name, revision}) => useVersioned(`${pipelinePath(name)}/file`, revision);

/** @type {(status: Status) => StateLook} */
export function stateLook({state, copying, waiting, rate}) {
	if (state === 'running' && waiting && !rate) return ['warn', t`waiting`];

	/** @type {Record<string, StateLook>} */
	const looks = {
		pending: ['warn', t`pending`], starting: ['', t`starting`], running: ['live', copying ? t`copying` : t`running`],
		stopped: ['', t`stopped`], complete: ['', t`complete`], failed: ['bad', t`failed`],
	};
	return looks[state] ?? ['', state];
}

/**
 * connectorOf names a source or a sink as its definition does, such as "postgres" or "topic: orders".
 * @param {Connector} connector
 */
export function connectorOf(connector) {
	if (connector.queue) return `queue: ${connector.queue}`;
	return connector.topic ? `topic: ${connector.topic}` : Object.keys(connector)[0];
}

/** @type {Record<string, number>} */
const unitSeconds = {h: 3600, m: 60, s: 1, ms: 1e-3, µs: 1e-6, ns: 1e-9};

/** @param {string} duration Such as 1m30.5s. */
export const secondsOf = (duration) => [...duration.matchAll(/([\d.]+)([^\d.]+)/g)].reduce((sum, [, n, unit]) => sum + Number(n) * unitSeconds[unit], 0);

/** @param {string} duration */
export function formatDuration(duration) {
	const seconds = secondsOf(duration);
	if (seconds < 1) return t`${num(seconds * 1000)} ms`;
	if (seconds < 120) return t`${num(seconds)} s`;
	return seconds < 7200 ? t`${num(seconds / 60)} min` : t`${num(seconds / 3600)} h`;
}

// A dash stands for unknown. A pending task may be running out of the leader's sight, and a lag of 0 would say "caught up".
/** @param {Status} status */
export const formatRate = ({state, rate}) => state === 'pending' && !rate ? '–' : num(rate);
/** @param {Status} status */
export const formatLag = ({state, lag, copying, queue_empty: empty}) =>
	secondsOf(lag) > 0 || empty || state === 'running' && !copying ? formatDuration(lag) : '–';

/**
 * LastError shows why a task is not running, or else the error that it has recovered from.
 * @param {{of: Status}} props
 */
export function LastError({of: {reason, last_error: error, last_error_at: at}}) {
	if (reason) return html`<div class="reason wraps">${reason}</div>`;
	return error && html`<div class="reason wraps soft">${error} ${at && html`(<${When} at=${at} />)`}</div>`;
}
