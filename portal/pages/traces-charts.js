// @ts-check
// The charts of a service, with the releases of the app of the same name.
import {html, useMemo} from '../lib/preact.js';
import {Chart} from '../ui/chart.js';
import {useMay} from '../ui/login.js';
import {Badge} from '../ui/parts.js';
import {moment, num, t} from '../ui/text.js';
import {appLink, appPath} from './hosts-apps.js';
import {api as hostsApi, usePolled} from './hosts-parts.js';
import {msOf, precise, refreshMs} from './traces-parts.js';

/** @import {Coverage, Figures, NamedFigures} from './traces-parts.js' */
/** @typedef {Figures & {time: string}} Point */
/** @typedef {Coverage & {step: 'minute' | 'hour' | 'day', total: Figures, points: Point[], operations: NamedFigures[]}} Metrics */
/** @typedef {{area: string, name: string}} AppRef */
/** @typedef {{number: number, state: string, created: string}} Release */

const stepSeconds = {minute: 60, hour: 3600, day: 86_400};

/**
 * everyStep lists each step of the time range up to the end of the present one, with its point if it has one.
 * @param {Metrics} metrics
 * @param {number} hours
 */
function everyStep({step, points}, hours) {
	const size = stepSeconds[step], now = Date.now() / 1000;
	const byTime = new Map((points ?? []).map((point) => [Date.parse(point.time) / 1000, point]));
	const first = Math.floor((now - hours * 3600) / size), last = Math.floor(now / size);
	const times = Array.from({length: last - first + 2}, (_, i) => (first + i) * size);
	return {times, points: times.map((time) => byTime.get(time))};
}

/**
 * useReleases returns the releases of the app that has a service's name. If several areas have one, it is that of the
 * default area, or the first. Without such an app, or the permission to read it, there are none.
 * @param {string} name
 */
function useReleases(name) {
	const path = useMay('reads', 'app') && `${hostsApi}/apps?limit=1000`;
	const apps = /** @type {{apps?: AppRef[]} | null} */ (usePolled(path, 0).data)?.apps?.filter((app) => app.name === name);
	const app = apps?.find(({area}) => area === 'default') ?? apps?.[0];
	const list = /** @type {{releases: Release[]} | null} */ (usePolled(app ? appPath(app, '/releases') : null, refreshMs).data);
	return {app, releases: list?.releases};
}

/** @param {{service: string, metrics: Metrics, hours: number, countTitle: unknown}} props */
export function Charts({service, metrics, hours, countTitle}) {
	const {times, points} = useMemo(() => everyStep(metrics, hours), [metrics, hours]);
	const {app, releases} = useReleases(service);
	const marks = useMemo(() => (releases ?? []).map((release) => ({release, time: Date.parse(release.created) / 1000, label: `#${release.number}`}))
		.filter(({time}) => time >= times[0]).reverse(), [releases, times]);

	/** @type {(title: unknown, unit: unknown, format: (n: number) => string, value: (figures: Figures) => number, idle: 0 | null) => unknown} */
	const chart = (title, unit, format, value, idle) => {
		const values = points.map((point, i) => point ? value(point) : i < points.length - 1 ? idle : null);
		return html`<${Chart} gaps title=${title} unit=${unit} format=${format} times=${times} values=${values} marks=${marks}
			overall=${metrics.total.count ? value(metrics.total) : idle} />`;
	};

	return html`<div class="charts">
			${chart(countTitle, '', num, (figures) => figures.count, 0)}
			${chart(t`Errors`, '', num, (figures) => figures.errors, 0)}
			${chart(t`Median latency`, 'ms', precise, (figures) => msOf(figures.p50), null)}
			${chart(t`p99 latency`, 'ms', precise, (figures) => msOf(figures.p99), null)}</div>
		${app && marks.length > 0 && html`<p class="row soft releases"><span>${t`Dashed lines are releases of ${html`<a href=${appLink(app)}>${app.area}/${app.name}</a>`}:`}</span>
			${marks.map(({release, label}) => html`<${Badge} is=${release.state === 'failed' ? 'bad' : ''}>
				${label} ${moment(release.created)}${release.state === 'failed' && ` ${t`failed`}`}<//>`)}</p>`}`;
}
