// Order: which jobs run after which, the first on the left.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {Answer} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {api, conditionText, fullName, isBad, jobLink, stateWord} from './jobs-data.js';
import {activityOf} from './jobs-status.js';

const row = 40, letter = 6.8, gap = 90; // px; a letter is that wide at most on average

export function Graph() {
	const graph = useGet(api + '/graph', {of: 'runs', every: 5000});
	return html`<${Answer} of=${graph} none=${(d) => !d.edges?.length} empty=${t`No dependencies yet. A job's definition can list jobs that must finish before it runs.`}>
		${(d) => html`<${Picture} jobs=${d.jobs} edges=${d.edges} />`}<//>`;
}

const noteOf = ({state}) => state.paused ? t`paused` : state.missed_run ? t`missed its last run`
	: state.running ? activityOf(state) : state.last_outcome ? stateWord(state.last_outcome) : '';
const widthOf = (job) => 28 + letter * (fullName(job).length + noteOf(job).length);

// placeJobs puts each job right of all that it runs after. The server gives them in such an order.
function placeJobs(jobs, edges) {
	const places = new Map(), filled = [], widths = [];
	for (const job of jobs) {
		const before = edges.filter((e) => fullName(e.to) === fullName(job)).map((e) => places.get(fullName(e.from)));
		const x = Math.max(-1, ...before.filter(Boolean).map((p) => p.x)) + 1;
		filled[x] = (filled[x] ?? 0) + 1;
		widths[x] = Math.max(widths[x] ?? 0, widthOf(job) + gap);
		places.set(fullName(job), {job, x, y: filled[x] - 1});
	}
	for (const place of places.values()) place.left = 16 + widths.slice(0, place.x).reduce((sum, width) => sum + width, 0);
	return {places, width: 16 + widths.reduce((sum, width) => sum + width, 0), height: Math.max(...filled) * row};
}

function Picture({jobs, edges}) {
	const [at, point] = useState(null), {places, width, height} = placeJobs(jobs, edges), top = (p) => p.y * row + row / 2;
	const edge = (e) => {
		const from = places.get(fullName(e.from)), to = places.get(fullName(e.to)), on = [fullName(e.from), fullName(e.to)].includes(at);
		if (!from || !to) return '';
		const x1 = from.left + widthOf(from.job), x2 = to.left - 10, middle = (x1 + x2) / 2;
		return html`<path class="${on ? 'on' : ''} ${e.met ? 'met' : ''}" d="M${x1} ${top(from)} C${middle} ${top(from)} ${middle} ${top(to)} ${x2} ${top(to)}" />
			${conditionText(e.on) && html`<text class="soft" x=${x2} y=${top(to) - 6} text-anchor="end">${conditionText(e.on)}</text>`}`;
	};
	const node = ({job, ...place}) => {
		const {paused, last_outcome: last} = job.state, name = fullName(job), note = noteOf(job);
		return html`<g role="link" tabindex="0" aria-label="${name} ${note}" onPointerEnter=${() => point(name)} onPointerLeave=${() => point(null)}
			onClick=${() => go(jobLink(job))} onKeyDown=${(e) => e.key === 'Enter' && go(jobLink(job))}>
			<circle class=${isBad(last) || job.state.missed_run ? 'failed' : paused ? 'off' : ''} cx=${place.left} cy=${top(place)} r="4.5" />
			<text x=${place.left + 12} y=${top(place) + 4}>${name}<tspan class="soft" dx="4">${' ' + note}</tspan></text></g>`;
	};
	return html`<div class="table" tabindex="0" role="group" aria-label=${t`Dependencies`}><svg class="graph map order" width=${width} height=${height} viewBox="0 0 ${width} ${height}">
		${edges.map(edge)}${[...places.values()].map(node)}</svg></div>`;
}
