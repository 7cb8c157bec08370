// What several pages of services show.
import {html} from '../lib/preact.js';
import {Answer, Badge, Dot, Table, When} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {num, t, translate} from '../ui/text.js';

export const addressOf = ({name, area}) => `/portal/services/${encodeURIComponent(name)}?area=${encodeURIComponent(area)}`;

export const pathOfService = (name, area) => [`/v1/naming/services/${encodeURIComponent(name)}`, `area=${encodeURIComponent(area)}`];

// useService follows the summary and the definition of a service. Its data is {} for an unknown one.
export function useService(name, area) {
	const services = useGet(`/v1/naming/services?area=${encodeURIComponent(area)}&prefix=${encodeURIComponent(name)}`, {of: 'services'});
	const find = (d) => d.services?.find((s) => s.name.toLowerCase() === name.toLowerCase() && s.area === area) ?? {};
	return {...services, data: services.data && find(services.data)};
}

const mostMarks = 24;

// Marks are one for each instance, hollow for those that are not healthy. Of many they show the parts.
export function Marks({healthy, all}) {
	if (!all) return html`<span class="soft">${t`no instances`}</span>`;
	const shown = Math.min(all, mostMarks);
	let full = Math.round(healthy / all * shown);
	if (healthy < all) full = Math.min(full, shown - 1); // one of a thousand counts, too
	if (healthy) full = Math.max(full, 1);
	return html`<span class="marks" aria-hidden="true">${Array.from({length: shown}, (_, i) => html`<i class=${i < full ? '' : 'off'}></i>`)}</span>
		${healthy === all ? num(all) : t`${num(healthy)} of ${num(all)}`}`;
}

// server says: passing, warning, critical, registered, deregistered, removed
const dots = {passing: 'live', warning: 'warn', critical: 'bad'};

export const Status = ({of}) => html`<${Dot} is=${dots[of.status] ?? ''} label=${translate(of.status)} />${translate(of.status)}`;

// Decided says what keeps requests from an instance, or changes its share.
export function Decided({instance: i}) {
	if (i.draining) return html`<${Badge} is="warn">${t`draining`}<//>`;
	if (i.edited?.offline) return html`<${Badge} is="warn">${t`offline`}<//>`;
	if (i.weight === 0) return html`<${Badge} is="warn">${t`weight 0`}<//>`;
	return i.disabled && html`<${Badge}>${t`disabled by the instance`}<//>`;
}

export const portOf = (i) => i.port || i.ports?.[0]?.port || '';

export const hostPort = (i) => {
	const host = i.addresses?.[0] ?? '';
	return (host.includes(':') ? `[${host}]` : host) + (portOf(i) && ':' + portOf(i));
};

const mostChanges = 100; // in a response

// History is what the node that answers has seen, the newest first.
export function History({path, of, id = ''}) {
	const history = useGet(`${path}/history?${of}${id && '&id=' + encodeURIComponent(id)}`, {of: 'services'});
	return html`<${Answer} of=${history} none=${(d) => !d.changes?.length} empty=${t`No changes since this node started.`}>${(d) => html`
		<${Table} label=${t`History`} rows=${d.changes} columns=${[[t`Time`, (c) => html`<${When} at=${c.time} />`],
			...id ? [] : [[t`Instance`, (c) => html`<span class="mono">${c.id}</span>`]],
			[t`Status`, (c) => html`<${Status} of=${c} />`], [t`Reason`, (c) => c.reason]]} />
		${d.changes.length >= mostChanges && html`<p class="soft">${t`The last ${num(mostChanges)} changes are shown.`}</p>`}`}<//>`;
}
