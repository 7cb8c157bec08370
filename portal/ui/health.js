// How the cluster is, in one sentence.
import {html} from '../lib/preact.js';
import {Badge, Dot} from './parts.js';
import {clock, useStanding} from './standing.js';
import {many, num, t} from './text.js';

// health gives the state and the sentence for an answer of /v1/system/cluster and the notices of /v1/system/attention.
export function health(cluster, notices = []) {
	const {voters, alive, may_fail: spare, state} = cluster.quorum;
	if (state === 'lost') return ['bad', t`Quorum is lost: writes are rejected, stale reads still work`];
	if (!cluster.leader_id) return ['bad', t`No leader: writes are waiting, stale reads still work`];

	const exceptions = cluster.streams?.exceptions;
	const except = exceptions ? ' ' + many(exceptions, '1 stream does not.', '{} streams do not.') : '';

	const replicas = cluster.nodes.filter((node) => node.role === 'replica'), total = voters + replicas.length;
	if (alive < voters) {
		const dead = voters - alive + replicas.filter((node) => !node.alive).length;
		const down = dead === 1 ? t`1 of ${total} nodes is down.` : t`${dead} of ${total} nodes are down.`;
		const next = spare ? many(spare, 'The cluster tolerates 1 more failure.', 'The cluster tolerates {} more failures.') : t`One more failure stops writes.`;
		return [spare ? 'warn' : 'bad', `${down} ${next}${except}`];
	}

	// Warnings count too. Without notices the headline speaks only of nodes, because the user may not be able to read them.
	const severity = notices.some((n) => n.severity === 'bad') ? 'bad' : 'warn';
	if (notices.length) return [severity, many(notices.length, '1 issue needs attention', '{} issues need attention')];

	const impaired = cluster.nodes.find((node) => memberState(node)[0] !== 'good');
	if (impaired) return [memberState(impaired)[0], t`Node ${impaired.id} is ${memberState(impaired)[1]}`];
	if (total === 1) return ['good', t`The node is up`];

	const next = spare ? many(spare, 'The cluster tolerates 1 failure.', 'The cluster tolerates {} failures.') : t`One failure stops writes.`;
	return ['good', `${t`All ${total} nodes are up.`} ${next}${except}`];
}

// Health is the headline. A node that does not answer can't say how the cluster is: what it said last may be long untrue.
export function Health({cluster, notices}) {
	const {dead} = useStanding();
	const [is, line] = dead ? ['bad', t`Status unknown since ${clock(dead)}: ${cluster.seen_from} is not responding`] : health(cluster, notices);
	return html`<h1><${Dot} is=${is} />${line}</h1>`;
}

// Elsewhere leads to the portals of the other members when the one that the page asks is silent.
export function Elsewhere({cluster}) {
	const {dead} = useStanding(), others = cluster.nodes.filter((n) => n.id !== cluster.seen_from && n.http_address);
	return dead && html`<p class="note bad" role="status">${t`The data below may be out of date.`}${others.length > 0 && html`
		${' '}${t`Try another node:`} ${others.map((n) => html`<a href="${location.protocol}//${n.http_address}${location.pathname}">${n.id}</a> `)}`}</p>`;
}

// memberState tells a member's state by a dot and a word.
export function memberState(member) {
	if (!member.alive) return [member.role === 'replica' ? 'warn' : 'bad', t`down`];
	if (member.state_hash === 'diverged') return ['bad', t`inconsistent`];
	if (member.role === 'joining') return ['warn', t`joining`];
	if (member.maintenance) return ['warn', t`in maintenance`];
	return member.ready ? ['good', t`ready`] : ['warn', t`not ready`];
}

// The lag of a node that is down counts from its last report, if there was one.
export const lagOf = (member) => member.alive || member.applied_index ? num(member.lag) : '–';

// The Consul API stores its external nodes as the disabled instances of a service that nobody calls.
export const isService = (service) => service.name !== '_consul_nodes';

export const MemberName = ({member}) => {
	const [is, state] = memberState(member);
	return html`<${Dot} is=${is} label=${state} /><a class="name" href=${'/portal/cluster/' + encodeURIComponent(member.id)}>${member.id}</a>
		${member.leader && html`${' '}<${Badge} is="accent">${t`leader`}<//>`}
		${member.role === 'replica' && html`${' '}<${Badge}>${t`replica`}<//>`}`;
};
