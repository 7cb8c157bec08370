// @ts-check
// The list of apps, and the types and paths of apps.
import {html} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Badge, When} from '../ui/parts.js';
import {num, t} from '../ui/text.js';
import {api, base, formatLabels, LabelList, refreshMs, State} from './hosts-parts.js';

/** @import {Labels, ListColumn, StateLook} from './hosts-parts.js' */
/** @typedef {{area?: string, name: string}} AppRef */
/** @typedef {{number: number, spec: {hosts?: Labels}, config?: object, state: string, reason?: string, error?: string, pending?: string[], actor: string, created: string}} Release */
/** @typedef {{release: number, phase: string, started: string, updated: number, note?: string}} Rollout */

/**
 * @typedef {object} Instance
 * @property {string} host
 * @property {boolean} online
 * @property {boolean} [maintenance]
 * @property {string} state
 * @property {number} [wanted]
 * @property {number} [release]
 * @property {number} [pid]
 * @property {number} [port]
 * @property {string} [started]
 * @property {number} [restarts]
 * @property {string} [message]
 */

/**
 * @typedef {AppRef & {state: string, current?: number, latest: Release, rollout?: Rollout, failure?: string,
 *   hosts: number, healthy: number, instances?: Instance[], owner?: string, blocked?: string, revision?: number}} App
 */

/** @type {(app: AppRef, operation?: string) => string} */
export const appPath = ({area = 'default', name}, operation = '') => `${api}/apps/${encodeURIComponent(name)}${operation}?area=${encodeURIComponent(area)}`;
/** @param {AppRef} app */
export const appLink = ({area = 'default', name}) => `${base}/apps/${encodeURIComponent(area)}/${encodeURIComponent(name)}`;
/** @param {AppRef} app */
export const appName = ({area = 'default', name}) => area === 'default' ? name : `${area}/${name}`;

/** @type {(healthy: number, hosts: number) => StateLook} */
function runningLook(healthy, hosts) {
	if (hosts === 0) return ['warn', t`no hosts`];
	if (healthy === 0) return ['bad', t`unhealthy`];
	return healthy < hosts ? ['warn', t`degraded`] : ['live', t`running`];
}

/** @type {(app: App) => StateLook} */
export function appLook({state, hosts, healthy, blocked}) {
	/** @type {Record<string, StateLook>} */
	const looks = {
		running: runningLook(healthy, hosts),
		rolling_out: ['', t`rolling out`], awaiting_promotion: ['warn', t`awaiting promotion`], rolling_back: ['warn', t`rolling back`],
		failed: ['bad', t`failed`], stopped: ['', t`stopped`],
	};
	const look = looks[state] ?? ['', state];
	return blocked ? [look[0] === 'bad' ? 'bad' : 'warn', t`${look[1]}, blocked`] : look;
}

/** @returns {ListColumn<App>[]} */
export const appColumns = () => [
	{name: 'name', head: t`App`, value: appName, cell: (app) => html`<a class="mono" href=${appLink(app)}>${appName(app)}</a> <${Managed} list="apps" item=${app} />`},
	{name: 'state', head: t`State`, value: (app) => appLook(app)[1], cell: (app) => html`<${State} look=${appLook(app)} />`},
	{name: 'release', head: t`Release number`, value: (app) => app.current ?? 0, cell: (app) => html`${app.current ?? '–'}
		${app.rollout && app.rollout.release !== app.current && ` → ${app.rollout.release}`}
		${app.failure && html` <${Badge} is="bad">${t`rollout failed`}<//>`}`},
	{name: 'healthy', head: t`Healthy hosts`, value: (app) => app.healthy, cell: (app) => t`${num(app.healthy)} of ${num(app.hosts)}`, num: true},
	{name: 'hosts', head: t`Runs on`, value: (app) => formatLabels(app.latest.spec.hosts),
		cell: (app) => formatLabels(app.latest.spec.hosts) ? html`<${LabelList} labels=${app.latest.spec.hosts} />` : t`all hosts`},
	{name: 'changed', head: t`Last release`, value: (app) => app.latest.created, cell: (app) => html`<${When} at=${app.latest.created} />`},
];

/** @param {{url: URL}} props */
export function Apps({url}) {
	return html`<p class="soft intro">${t`An app is kept running on every host that has its labels.`}</p>
		<${List} url=${url} path="${api}/apps" field="apps" every=${refreshMs} columns=${appColumns()} idOf=${appName} open=${(/** @type {App} */ app) => go(appLink(app))}
			empty=${html`${t`No apps yet. Describe one in a file, and apply it from the command line:`}
				<pre class="command mono">nekoq app apply -f shop.yaml --follow</pre>`} />`;
}
