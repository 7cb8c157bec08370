// @ts-check
// The list of hosts.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {List} from '../ui/list.js';
import {useMay} from '../ui/login.js';
import {Badge, When} from '../ui/parts.js';
import {bytes, t} from '../ui/text.js';
import {InviteButton} from './hosts-invites.js';
import {api, formatLabels, hostLink, hostLook, HostName, LabelList, MaintenanceBadge, refreshMs, State} from './hosts-parts.js';
import {RunForm} from './hosts-run.js';

/** @import {Host, ListColumn} from './hosts-parts.js' */

/** @returns {ListColumn<Host>[]} */
const columns = () => [
	{name: 'name', head: t`Host`, value: (host) => host.name,
		cell: (host) => html`<${HostName} name=${host.name} />${host.cluster && html` <${Badge}>${t`cluster`}<//>`}`},
	{name: 'state', head: t`State`, value: (host) => `${hostLook(host)[1]} ${host.maintenance ? t`in maintenance` : ''}`,
		cell: (host) => html`<${State} look=${hostLook(host)} /><${MaintenanceBadge} of=${host} />`},
	{name: 'since', head: t`Since`, value: (host) => host.since, cell: (host) => html`<${When} at=${host.since} />`},
	{name: 'area', head: t`Area`, value: (host) => host.area},
	{name: 'labels', head: t`Labels`, value: (host) => formatLabels(host.labels), cell: (host) => html`<${LabelList} labels=${host.labels} />`},
	{name: 'address', head: t`Address`, value: (host) => host.facts.address ?? '', cell: (host) => html`<span class="mono">${host.facts.address}</span>`},
	{name: 'system', head: t`Operating system`, value: (host) => host.facts.distribution ?? host.facts.os ?? '',
		cell: (host) => html`<span class="one-line">${host.facts.distribution ?? host.facts.os}</span>`},
	{name: 'cpus', head: t`CPUs`, value: (host) => host.facts.cpus ?? 0, cell: (host) => host.facts.cpus ?? '–', num: true},
	{name: 'memory', head: t`Memory`, value: (host) => host.facts.memory_bytes ?? 0, cell: (host) => bytes(host.facts.memory_bytes), num: true},
];

/** @param {{url: URL}} props */
export function Hosts({url}) {
	const [selected, setSelected] = useState(/** @type {string[] | null} */ (null));
	const mayRun = useMay('changes', 'command');
	const actions = [{name: t`Run a command …`, run: (/** @type {Host[]} */ hosts) => setSelected(hosts.map((host) => host.name))}];

	return html`<p class="row"><span class="soft">${t`A host is a machine that runs the NekoQ agent.`}</span><${InviteButton} /></p>
		<${List} url=${url} path="${api}/hosts" field="hosts" every=${refreshMs} columns=${columns()} actions=${mayRun ? actions : undefined}
			idOf=${(/** @type {Host} */ host) => host.name} open=${(/** @type {Host} */ host) => go(hostLink(host.name))}
			empty=${t`No hosts yet. Choose "Invite hosts" to get the command that enrols a machine.`} />
		${selected && html`<${RunForm} hosts=${selected} close=${() => setSelected(null)} />`}`;
}
