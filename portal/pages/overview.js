// Overview: is all well, what needs a hand, how busy is it, what has just changed.
import {html, useMemo, useState} from '../lib/preact.js';
import {pathOf, setQuery} from '../ui/address.js';
import {Chart} from '../ui/chart.js';
import {Elsewhere, Health, MemberName, lagOf, memberState} from '../ui/health.js';
import {useLive} from '../ui/live.js';
import {Answer, Badge, Dot, Table, When} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {bytes, many, num, t} from '../ui/text.js';
import {Attention} from './overview-attention.js';
import {Summary} from './overview-summary.js';

export default function Overview({url}) {
	const cluster = useGet('/v1/system/cluster', {of: 'cluster'}), attention = useGet('/v1/system/attention', {of: 'attention'});
	const store = useGet('/v1/warehouse/status?stale=true', {every: 10_000}), space = useGet('/v1/warehouse/space', {every: 30_000});
	const notices = attention.data?.notices ?? [];
	if (cluster.error?.status === 403) {
		return html`<h1>${t`Overview`}</h1><p class="soft">${cluster.error.detail}</p>
			${notices.length > 0 && html`<${Attention} notices=${notices} />`}<${Summary} />`;
	}

	return html`<${Answer} of=${cluster}>${(c) => html`
		<${Health} cluster=${c} notices=${notices} /><${Elsewhere} cluster=${c} />
		<p class="soft">${c.leader_id ? t`Leader ${c.leader_id}, term ${c.term}` : t`No leader`}${store.data && space.data && ' · '
			+ t`${many(store.data.keys, '1 key', '{} keys')}, ${bytes(space.data.used_bytes)} of ${bytes(space.data.limit_bytes)}`}</p>
		${notices.length > 0 && html`<${Attention} notices=${notices} />`}
		${attention.error && !attention.data && html`<p class="soft">${t`The list of problems is unavailable.`} ${attention.error.detail}</p>`}
		<${Summary} />
		<${Charts} url=${url} />
		<div class="halves">
			<section><h2>${t`Nodes`}</h2><${Members} nodes=${c.nodes} /></section>
			<section><h2>${t`Recent changes`}</h2>${!c.leader_id ? html`<p class="empty">${t`Unavailable until the cluster has a leader.`}</p>`
				: store.error?.code === 'service_off' ? html`<p class="empty">${t`The key-value store is disabled on this node.`}</p>`
				: store.data ? html`<${Latest} store=${store.data} />` : store.error && html`<p class="empty">${store.error.detail}</p>`}</section>
		</div>`}<//>`;
}

const ranges = {10: () => t`10 minutes`, 30: () => t`30 minutes`, 60: () => t`1 hour`};
const milliseconds = (seconds) => seconds.map((s) => s == null ? null : s * 1000);

// Charts has the whole hour at hand, so that another range is there at once.
function Charts({url}) {
	const range = url.searchParams.get('range') ?? '60';
	const series = 'writes,requests,errors,request_p99,commit_p99';
	const history = useGet(`/v1/system/history?cluster=true&series=${series}`, {every: 10_000}), past = history.data?.series;

	const shown = useMemo(() => {
		const from = past ? Math.max(0, past.time.findIndex((at) => at > past.time.at(-1) - range * 60)) : 0;
		return past && Object.fromEntries(Object.entries(past).map(([name, values]) => [name, values.slice(from)]));
	}, [past, range]);
	const errors = shown?.errors.reduce((sum, rate) => sum + (rate ?? 0) * 10, 0) ?? 0;

	return html`<section><div class="row tools"><h2>${t`Last`}</h2>
			<select aria-label=${t`Time range`} value=${range} onChange=${(e) => setQuery({range: e.target.value})}>
				${Object.entries(ranges).map(([minutes, name]) => html`<option value=${minutes}>${name()}</option>`)}</select>
			${errors >= 1 && html`<span class="push"><${Dot} is="warn" />
				${t`Requests that failed with a server error: ${num(Math.round(errors))}`}</span>`}</div>
		${shown?.time.length > 1 ? html`<div class="charts">
			<${Chart} title=${t`Writes`} unit=${t`per second`} times=${shown.time} values=${shown.writes} format=${num} />
			<${Chart} title=${t`Requests`} unit=${t`per second`} times=${shown.time} values=${shown.requests} format=${num} />
			<${Chart} title=${t`Request latency`} unit=${t`ms (p99)`} times=${shown.time} values=${milliseconds(shown.request_p99)} format=${num} />
			<${Chart} title=${t`Commit latency`} unit=${t`ms (p99)`} times=${shown.time} values=${milliseconds(shown.commit_p99)} format=${num} />
		</div>` : html`<p class="empty charts-wait">${history.error?.detail ?? (history.data && t`Metrics appear about 30 seconds after the node starts.`)}</p>`}</section>`;
}

const Members = ({nodes}) => html`<${Table} label=${t`Nodes`} rows=${nodes} columns=${[
	[t`Node`, (n) => html`<${MemberName} member=${n} />`],
	[t`State`, (n) => memberState(n)[1]],
	[t`Lag`, lagOf, 'num'],
	nodes.some((n) => n.disk) && [t`Free disk space`, (n) => bytes(n.disk?.free_bytes), 'num'],
].filter(Boolean)} />`;

const latestRows = 8;

// timeOf is when an item of the configuration was changed last, as far as its parts tell.
const timeOf = ({release, draft, scheduled, gray = [], created}) => [release, draft, scheduled, ...gray, created].map((part) => part?.time ?? '').sort().at(-1);

const keyRow = (key, deleted, at) => ({id: 'key ' + key, name: key, link: '/portal/keys/' + pathOf(key), deleted, at});

// configRow: the stream names items as area/group/key, and what belongs to groups and scopes by one word.
function configRow(name, deleted, at) {
	const [area, group, key] = name.split('/');
	const link = key ? `/portal/config/${encodeURIComponent(group)}/${encodeURIComponent(key)}?area=${encodeURIComponent(area)}` : '/portal/config';
	return {id: 'config ' + name, name, link, deleted, at, isConfig: true};
}

// Latest begins with the last changes and goes on live. What changes all the time takes one line, not all of them.
function Latest({store}) {
	const [from] = useState(Math.max(1, store.compact_revision ?? 0, store.revision - 50)), [since, add] = useState([]);
	const keys = useGet(`/v1/warehouse/watch?prefix=&revision=${from}&wait=1s&values=false`, {once: true});
	const items = useGet(`/v1/warehouse/config/items?latest=${latestRows}`);
	const note = (rowOf, read) => ({event, changes = []}) => {
		if (event === 'reset') read.reload(); // the stream has missed changes
		const at = new Date().toISOString();
		add((old) => [...changes.map((c) => rowOf(c.name, c.deleted, at)).reverse(), ...old].slice(0, 200));
	};
	useLive('keys:', note(keyRow, keys));
	useLive('config:', note(configRow, items));

	const before = [...(keys.data?.events ?? []).map((e) => keyRow(e.key, e.type === 'delete', e.modified)),
		...(items.data?.items ?? []).map((i) => configRow(`${i.area}/${i.group}/${i.key}`, false, timeOf(i)))];
	const newest = new Map([...before, ...since.toReversed()].map((row) => [row.id, row]));
	const rows = [...newest.values()].sort((a, b) => a.at < b.at ? 1 : -1).slice(0, latestRows);
	const error = keys.error ?? items.error;
	if (!rows.length && error) return html`<p class="empty">${error.detail}</p>`;
	if (!rows.length && !keys.data && store.keys) return null;
	if (!rows.length) return html`<p class="empty">${store.keys ? t`No recent changes to keys or configuration.` : t`The key-value store is empty.`}${' '}
		${!store.keys && html`<a href="/portal/keys">${t`Create the first key`}</a>`}</p>`;
	return html`<${Table} label=${t`Recent changes`} rows=${rows} columns=${[
		[t`Name`, (row) => html`<a class="name mono" href=${row.link}>${row.name}</a>
			${row.isConfig && html`${' '}<${Badge}>${t`configuration`}<//>`}${row.deleted && html`${' '}<${Badge} is="bad">${t`deleted`}<//>`}`],
		[t`Time`, (row) => row.at && html`<${When} at=${row.at} />`, 'num'],
	]} />
		${error && html`<p class="soft">${t`Some changes may be missing:`} ${error.detail}</p>`}`;
}
