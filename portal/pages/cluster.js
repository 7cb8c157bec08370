// Cluster: the members and what is done with them. /portal/cluster/n2 is one of them.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {Elsewhere, Health, MemberName, lagOf, memberState} from '../ui/health.js';
import {Answer, Confirm, Dot, Problem, Table, When} from '../ui/parts.js';
import {call, useAction, useGet} from '../ui/server.js';
import {callLong} from '../ui/tasks.js';
import {bytes, num, t} from '../ui/text.js';
import {Actions, Question} from './cluster-actions.js';
import {Backups} from './cluster-backups.js';
import {Node} from './cluster-node.js';
import {Site} from './cluster-recovery.js';
import {Streams} from './cluster-streams.js';

export default function Cluster({url, rest}) {
	const cluster = useGet('/v1/system/cluster', {of: 'cluster'}), [asked, ask] = useState(null);
	if (rest[0]) return html`<${Answer} of=${cluster}>${(c) => html`<${Elsewhere} cluster=${c} />
		<${Node} url=${url} cluster=${c} id=${rest[0]} tab=${rest[1] ?? ''} />`}<//>`;

	return html`<${Answer} of=${cluster}>${(c) => html`
		<div class="row"><${Health} cluster=${c} />
			${c.nodes[0].address && html`<button data-writes class="push" onClick=${() => ask({what: 'add'})}>${t`Add a node …`}</button>`}</div>
		<${Elsewhere} cluster=${c} />
		<${Site} mode=${c.site} />
		${c.pending_version && html`<${Upgrade} version=${c.pending_version} />`}
		<p class="soft">${t`Reported by ${c.seen_from}. A quorum needs ${num(c.quorum.needed)} of ${num(c.quorum.voters)} voters.`}</p>
		<section><${Members} nodes=${c.nodes} ask=${ask} /></section>
		${c.streams && html`<${Streams} streams=${c.streams} />`}
		<${Compare} cluster=${c} />
		<${Question} cluster=${c} asked=${asked} close=${() => ask(null)} />`}<//>
		${(cluster.data || cluster.error) && html`<${Backups} />`}`;
}

function Upgrade({version}) {
	const [asking, setAsking] = useState(false);
	return html`<p class="note warn row"><span>${t`The upgrade to cluster version ${version} is not finalized, so its new features are off.`}</span>
			<button data-writes class="push" onClick=${() => setAsking(true)}>${t`Finalize the upgrade …`}</button></p>
		${asking && html`<${Confirm} title=${t`Finalize the upgrade`} verb=${t`Raise the cluster version`} close=${() => setAsking(false)}
			action=${() => call('POST', '/v1/system/cluster/finalize')} done=${t`The upgrade was finalized.`}>
			<p>${t`This turns on the features of cluster version ${version}.`} ${t`The nodes cannot return to the previous binary afterwards.`}</p><//>`}`;
}

const Members = ({nodes, ask}) => html`<${Table} label=${t`Nodes`} rows=${nodes} open=${(n) => go('/portal/cluster/' + n.id)} columns=${[
	[t`Node`, (n) => html`<${MemberName} member=${n} />`],
	[t`State`, (n) => html`${memberState(n)[1]}${!n.alive && n.last_seen && html`, ${t`last seen`} <${When} at=${n.last_seen} />`}
		${n.reason && html`<div class="soft reason">${n.reason}</div>`}`],
	[t`Applied index`, (n) => n.alive || n.applied_index ? num(n.applied_index) : '–', 'num'],
	[t`Lag`, lagOf, 'num'],
	nodes.some((n) => n.disk) && [t`Free disk space`, (n) => bytes(n.disk?.free_bytes), 'num'],
	[t`Address`, (n) => html`<span class="mono">${n.http_address}</span>`],
	[t`Version`, (n) => n.software],
	['', (n) => nodes.length > 1 && html`<${Actions} member=${n} ask=${ask} />`, 'num'],
].filter(Boolean)} />`;

// Compare tells whether all members have the same data, and looks again when it is asked to.
function Compare({cluster}) {
	const {busy, error, run} = useAction(), [found, setFound] = useState(null);
	const report = !found || cluster.hashes?.index > found.index && !cluster.hashes.equal ? cluster.hashes : found;
	const compare = async () => {
		const now = await run(() => callLong('POST', '/v1/system/cluster/hashes', {content: true}), t`The check has finished.`);
		if (now) setFound(now);
	};

	return html`<section><h2>${t`Consistency check`}</h2>
		<p class="row">${report ? html`<${Verdict} report=${report} />` : cluster.leader_id ? t`No check has run yet.` : t`Unavailable until the cluster has a leader.`}
			<button data-writes disabled=${busy} onClick=${compare}>${busy ? t`Checking …` : t`Run a full check`}</button></p>
		${error && html`<${Problem} error=${error} />`}</section>`;
}

function Verdict({report}) {
	const named = (verdict) => report.nodes.filter((n) => n.verdict === verdict).map((n) => n.id).join(', ');
	const others = named('diverged'), unknown = named('unknown');
	const [is, line] = others ? ['bad', t`Inconsistent: the data on ${others} differs from the leader's.`]
		: unknown ? ['warn', t`Consistent on the nodes that were checked. Not checked: ${unknown}.`]
		: ['live', t`Consistent at log index ${num(report.index)}.`];

	const what = report.nodes.some((n) => n.content) ? t`Full check,` : t`Incremental check,`;
	return html`<span><${Dot} is=${is} />${line} <span class="soft">${what} <${When} at=${report.at} />.</span></span>`;
}
