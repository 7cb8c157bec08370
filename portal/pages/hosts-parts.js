// @ts-check
// Paths, types and small components that the pages of hosts, commands and apps share.
import {html, useState} from '../lib/preact.js';
import {PairsField} from '../ui/parsed.js';
import {Badge} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {t} from '../ui/text.js';

/** @typedef {Record<string, string>} Labels */
/** @typedef {Event & {target: HTMLInputElement}} InputEvent */
/** @typedef {[dot: '' | 'live' | 'warn' | 'bad', word: unknown]} StateLook */

/**
 * @template Row
 * @typedef {[head: unknown, cell: (row: Row) => unknown, kind?: 'num']} TableColumn
 */

/**
 * @template Row
 * @typedef {{name: string, head: unknown, value?: (row: Row) => unknown, cell?: (row: Row) => unknown, num?: boolean}} ListColumn
 */

/**
 * @typedef {object} Host
 * @property {string} name
 * @property {string} area
 * @property {Labels} [labels]
 * @property {boolean} [cluster]
 * @property {boolean} online
 * @property {boolean} [maintenance]
 * @property {string} since
 * @property {string} enrolled
 * @property {string} [last_heartbeat]
 * @property {string} hardware
 * @property {{hostname?: string, os?: string, arch?: string, distribution?: string, kernel?: string, cpus?: number,
 *   memory_bytes?: number, address?: string, agent_version?: string}} facts
 * @property {{time: string, event: string}[]} [history]
 */

export const api = '/v1/hosts';
export const base = '/portal/hosts';

// These pages poll, because the live stream rejects all subscriptions of a browser if one is to a disabled service.
export const refreshMs = 3000;
export const progressMs = 1000;

/** @param {string} name */
export const hostPath = (name) => `${api}/hosts/${encodeURIComponent(name)}`;
/** @param {string} name */
export const hostLink = (name) => `${base}/hosts/${encodeURIComponent(name)}`;

/**
 * usePolled is useGet with types.
 * @template T
 * @param {string | false | null} path
 * @param {number} every Milliseconds between requests, or 0 for a single request.
 * @returns {{data: T | null, error: object | null, reload: () => void}}
 */
export const usePolled = (path, every) => useGet(path, {every});

/**
 * useFields holds the text fields of a form. input(name) returns the attributes that bind an element to a field.
 * @template {Record<string, string>} Fields
 * @param {Fields} initial
 */
export function useFields(initial) {
	const [fields, setFields] = useState(initial);
	/** @param {keyof Fields} name */
	const input = (name) => ({
		value: fields[name], spellcheck: false, autocomplete: 'off',
		onInput: (/** @type {InputEvent} */ e) => setFields((old) => ({...old, [name]: e.target.value})),
	});
	return {fields, input};
}

/** @param {Labels} [labels] */
const pairsOf = (labels = {}) => Object.entries(labels).map(([name, value]) => `${name}=${value}`);

/** @type {(labels: Labels | undefined, separator?: string) => string} */
export const formatLabels = (labels, separator = ' ') => pairsOf(labels).join(separator);

/** @param {{labels?: Labels, set: (labels?: Labels) => void}} props */
export const LabelsField = ({labels, set}) => html`<${PairsField} name="labels" label=${t`Labels`} hint=${t`One per line, such as role=web.`}
	pairs=${labels} set=${set} />`;

/** @param {{labels?: Labels}} props */
export const LabelList = ({labels}) => html`<span class="labels">${pairsOf(labels).map((pair) => html`<${Badge}>${pair}<//> `)}</span>`;

/** @param {{look: StateLook}} props */
export const State = ({look: [dot, word]}) => html`<span class="state"><span class="dot ${dot}" aria-hidden="true"></span>${word}</span>`;

/** @type {(host: {online: boolean}) => StateLook} */
export const hostLook = ({online}) => online ? ['live', t`online`] : ['bad', t`offline`];

/** @param {{of: {maintenance?: boolean}}} props */
export const MaintenanceBadge = ({of}) => of.maintenance && html` <${Badge} is="warn">${t`in maintenance`}<//>`;

/** @param {{name: string}} props */
export const HostName = ({name}) => html`<a class="mono" href=${hostLink(name)}>${name}</a>`;

/**
 * Facts lists names and values, and omits those without a value.
 * @param {{facts: [name: unknown, value: unknown][]}} props
 */
export const Facts = ({facts}) => html`<dl class="facts">
	${facts.filter(([, value]) => value).map(([name, value]) => html`<dt>${name}</dt><dd class="wraps">${value}</dd>`)}</dl>`;

/** @param {{href: string, children: unknown}} props */
export const Up = ({href, children}) => html`<p class="up"><a href=${href}>← ${children}</a></p>`;
