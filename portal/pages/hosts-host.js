// @ts-check
// One host: its state, metrics, apps, commands, facts and history.
import {html, useState} from '../lib/preact.js';
import {useMay} from '../ui/login.js';
import {Answer, Badge, Table, When} from '../ui/parts.js';
import {useAllowed} from '../ui/rights.js';
import {bytes, moment, t} from '../ui/text.js';
import {Edit, Maintenance, Remove} from './hosts-actions.js';
import {appColumns} from './hosts-apps.js';
import {commandColumns} from './hosts-commands.js';
import {Metrics} from './hosts-metrics.js';
import {api, base, Facts, hostLook, hostPath, LabelList, MaintenanceBadge, refreshMs, State, Up, usePolled} from './hosts-parts.js';
import {RunForm} from './hosts-run.js';

/** @import {Host, ListColumn, StateLook, TableColumn} from './hosts-parts.js' */

/** @param {{name: string, url: URL}} props */
export function HostPage({name, url}) {
	const response = usePolled(hostPath(name), refreshMs);
	const query = `host=${encodeURIComponent(name)}`;

	return html`<${Up} href=${base}>${t`Hosts`}<//><${Answer} of=${response}>${(/** @type {Host} */ host) => html`
		<${Header} host=${host} />
		${!host.cluster && html`<${Metrics} host=${name} url=${url} />
			<${Related} title=${t`Apps`} kind="app" path="${api}/apps?${query}&limit=1000" field="apps" columns=${appColumns().slice(0, 4)}
				empty=${t`No app selects this host.`} />`}
		<${Related} title=${t`Recent commands`} kind="command" path="${api}/commands?${query}&limit=10" field="commands" columns=${commandColumns()}
			empty=${t`No commands in the last 7 days.`} />
		<div class="halves"><${Machine} host=${host} /><${History} events=${host.history ?? []} /></div>`}<//>`;
}

/** @param {{host: Host}} props */
function Header({host}) {
	const [dialog, setDialog] = useState('');
	const close = () => setDialog('');

	const resource = `host/${host.area}/${host.name}`;
	const isAdmin = useAllowed('admin', resource), mayWrite = useAllowed('write', resource);
	const mayRun = useMay('changes', 'command') && mayWrite;
	const maintenance = host.maintenance ? t`End maintenance …` : t`Start maintenance …`;

	return html`<div class="row"><h1 class="mono">${host.name}</h1>${host.cluster && html`<${Badge}>${t`cluster`}<//>`}
			<span data-writes class="row push">
				${mayRun && html`<button onClick=${() => setDialog('run')}>${t`Run a command …`}</button>`}
				${isAdmin && html`<button onClick=${() => setDialog('edit')}>${t`Area and labels …`}</button>`}
				${(isAdmin || mayWrite) && html`<button onClick=${() => setDialog('maintenance')}>${maintenance}</button>`}
				${isAdmin && html`<button class="danger" onClick=${() => setDialog('remove')}>${t`Remove …`}</button>`}</span></div>
		<p class="row lead"><${State} look=${hostLook(host)} /><span class="soft">${t`since ${moment(host.since)}`} · ${t`area ${host.area}`}</span>
			<${MaintenanceBadge} of=${host} /><${LabelList} labels=${host.labels} /></p>
		${!host.online && html`<p class="note bad">${t`No heartbeats arrive. Check that the agent is running and can reach the cluster.`}</p>`}
		${dialog === 'run' && html`<${RunForm} hosts=${[host.name]} close=${close} />`}
		${dialog === 'edit' && html`<${Edit} host=${host} close=${close} />`}
		${dialog === 'maintenance' && html`<${Maintenance} host=${host} close=${close} />`}
		${dialog === 'remove' && html`<${Remove} host=${host} close=${close} />`}`;
}

/**
 * Related lists the apps or commands of a host, if the user may read any.
 * @template Row
 * @param {{title: string, kind: string, path: string, field: string, columns: ListColumn<Row>[], empty: string}} props
 */
function Related({title, kind, path, field, columns, empty}) {
	const permitted = useMay('reads', kind);
	const response = usePolled(permitted && path, refreshMs);
	if (!permitted) return null;

	const cells = columns.map((column) => [column.head, column.cell ?? column.value, column.num && 'num']);
	return html`<section><h2>${title}</h2><${Answer} of=${response}>${(/** @type {Record<string, Row[]>} */ list) => html`
		${list[field]?.length > 0 && html`<${Table} label=${title} rows=${list[field]} columns=${cells} />`}
		${list.filtered ? html`<p class="soft">${t`some items hidden by permissions`}</p>` : !list[field]?.length && html`<p class="soft">${empty}</p>`}`}<//></section>`;
}

/** @param {{host: Host}} props */
function Machine({host}) {
	const {facts} = host;

	return html`<section><h2>${t`Facts`}</h2><${Facts} facts=${[
		[t`Hostname`, facts.hostname],
		[t`Address`, facts.address],
		[t`Operating system`, facts.distribution],
		[t`Kernel`, facts.kernel],
		[t`Platform`, facts.os && `${facts.os}/${facts.arch}`],
		[t`CPUs`, facts.cpus],
		[t`Memory`, facts.memory_bytes && bytes(facts.memory_bytes)],
		[t`Agent version`, facts.agent_version],
		[t`Last heartbeat`, host.last_heartbeat && html`<${When} at=${host.last_heartbeat} />`],
		[t`Enrolled`, moment(host.enrolled)],
		[t`Hardware ID`, html`<span class="mono">${host.hardware}</span>`],
	]} /></section>`;
}

/** @param {{events: {time: string, event: string}[]}} props */
function History({events}) {
	/** @type {Record<string, StateLook>} */
	const looks = {
		enrolled: ['', t`enrolled`], online: ['live', t`online`], offline: ['bad', t`offline`],
		maintenance_on: ['warn', t`maintenance started`], maintenance_off: ['', t`maintenance ended`],
	};
	/** @type {TableColumn<{time: string, event: string}>[]} */
	const columns = [[t`Event`, ({event}) => html`<${State} look=${looks[event] ?? ['', event]} />`], [t`Time`, ({time}) => moment(time), 'num']];

	return html`<section class="host-history"><h2>${t`History`}</h2><${Table} label=${t`History`} rows=${events} columns=${columns} /></section>`;
}
