// One member: how it fares, what runs inside it, how it is set, what its log says. Any node answers for any other.
import {html, useMemo, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {Chart} from '../ui/chart.js';
import {memberState} from '../ui/health.js';
import {Answer, Dot, Tabs, When} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {num, t, translate} from '../ui/text.js';
import {Actions, Question} from './cluster-actions.js';
import {Clients} from './cluster-clients.js';
import {Disk} from './cluster-disk.js';
import {Log} from './cluster-log.js';
import {Parts} from './cluster-parts.js';
import {Settings} from './cluster-settings.js';

export function Node({url, cluster, id, tab}) {
	const [asked, ask] = useState(null);
	const member = cluster.nodes.find((n) => n.id === id), base = '/portal/cluster/' + encodeURIComponent(id);
	if (!member) return html`<h1>${t`Node ${id} not found`}</h1><p><a href="/portal/cluster">${t`All nodes`}</a></p>`;

	const tabs = [
		[t`Metrics`, base], [t`Disk`, base + '/disk'], [t`Components`, base + '/parts'], [t`Clients`, base + '/clients'],
		[t`Settings`, base + '/settings'], [t`Log`, base + '/log'],
	];
	const Shown = {disk: Disk, parts: Parts, clients: Clients, settings: Settings, log: Log}[tab] ?? Figures;
	const others = cluster.nodes.length > 1, open = (e) => go('/portal/cluster/' + encodeURIComponent(e.target.value) + (tab && '/' + tab));
	const [is, state] = memberState(member), role = member.leader ? t`leader` : member.role === 'voter' ? t`follower` : translate(member.role);

	return html`<p class="up"><a href="/portal/cluster">${t`All nodes`}</a></p>
		<div class="row"><h1><${Dot} is=${is} label=${state} />${others ? html`<select aria-label=${t`Node`} value=${id} onChange=${open}>
				${cluster.nodes.map((n) => html`<option>${n.id}</option>`)}</select>` : id}</h1>
			${others && html`<span class="push"><${Actions} member=${member} ask=${ask} /></span>`}</div>
		<p class="soft">${role}, ${state}${member.reason && ': ' + member.reason}</p>
		<${Tabs} label=${t`About ${id}`} tabs=${tabs} at=${base + (tab && '/' + tab)} />
		${member.alive ? html`<${Shown} key=${id} url=${url} id=${id} />`
			: html`<p class="empty">${t`The node is not responding.`}
				${member.last_seen && html` ${t`Last seen`} <${When} at=${member.last_seen} />.`}</p>`}
		<${Question} cluster=${cluster} asked=${asked} close=${() => ask(null)} />`;
}

// server says: joining, leaving, replica
const scaled = (values, factor) => values.map((v) => v == null ? null : v * factor);

function Figures({id}) {
	const node = useGet(`/v1/system/node?node=${id}`, {every: 10_000}), history = useGet(`/v1/system/history?node=${id}`, {every: 10_000});
	const past = history.data?.series;
	const charts = useMemo(() => past && [
		[t`Requests`, t`per second`, past.requests, num],
		[t`CPU`, t`% of a core`, scaled(past.cpu, 100), num],
		[t`Memory`, 'MiB', scaled(past.memory, 2 ** -20), num],
		[t`Disk sync latency`, t`ms (p99)`, scaled(past.sync_p99, 1000), num],
	], [past]);

	return html`<section>${past?.time.length > 1 ? html`<div class="charts">${charts.map(([title, unit, values, format]) => html`
			<${Chart} key=${title} title=${title} unit=${unit} times=${past.time} values=${values} format=${format} />`)}</div>`
			: html`<p class="empty charts-wait">${history.error?.detail ?? (history.data && t`Metrics appear about 30 seconds after the node starts.`)}</p>`}</section>
		<section><${Answer} of=${node}>${(n) => html`<dl class="facts">
			<dt>${t`Version`}</dt><dd>${n.version} (${n.go})</dd>
			<dt>${t`Uptime`}</dt><dd>${n.uptime.replace(/\.\d+s$/, 's')}</dd>
			<dt>${t`Applied index`}</dt><dd>${num(n.applied_index)} <span class="soft">· ${t`${num(n.durable_index)} in the state file`}</span></dd>
			<dt>${t`Store revision`}</dt><dd>${num(n.revision)}</dd>
			<dt>${t`Cluster version`}</dt><dd>${n.cluster_version}</dd>
			${n.storage && html`<dt>${t`Storage`}</dt><dd class="bad">${n.storage}</dd>`}</dl>`}<//></section>`;
}
