// @ts-check
// The overview's counts of services, queues, jobs, hosts, apps and pipelines.
import {html} from '../lib/preact.js';
import {isService} from '../ui/health.js';
import {useMay} from '../ui/login.js';
import {Dot} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {many, num, t} from '../ui/text.js';

/**
 * @typedef {object} Tally
 * @property {number} count
 * @property {boolean} [more] The count covers only the first page of a longer list.
 * @property {string} detail
 * @property {string | false} problem
 */

const refreshMs = 10_000;

/** @type {<T>(items: T[], value: (item: T) => number) => number} */
const sum = (items, value) => items.reduce((total, item) => total + value(item), 0);

/**
 * @param {{services?: {name: string, instances: number, healthy: number}[], next_page_token?: string}} response
 * @returns {Tally}
 */
function tallyServices({services: listed = [], next_page_token: next}) {
	const services = listed.filter(isService);
	const down = services.filter((service) => !service.healthy).length;
	const instances = many(sum(services, (service) => service.instances), '1 instance', '{} instances');

	return {
		count: services.length, more: Boolean(next),
		detail: `${t`${instances}, ${num(sum(services, (service) => service.healthy))} healthy`}`,
		problem: down > 0 && many(down, '1 service has no healthy instance', '{} services have no healthy instance'),
	};
}

/**
 * @param {{queues: {groups: {ready: number, dead?: number}[]}[], next_page_token?: string}} response
 * @returns {Tally}
 */
function tallyQueues({queues, next_page_token: next}) {
	const groups = queues.flatMap((queue) => queue.groups);
	const dead = sum(groups, (group) => group.dead ?? 0);

	return {
		count: queues.length, more: Boolean(next),
		detail: many(sum(groups, (group) => group.ready), '1 message ready', '{} messages ready'),
		problem: dead > 0 && many(dead, '1 dead letter', '{} dead letters'),
	};
}

/**
 * @param {{jobs?: number, running?: number, failing?: number}} response
 * @returns {Tally}
 */
function tallyJobs({jobs = 0, running = 0, failing = 0}) {
	return {
		count: jobs,
		detail: many(running, '1 run in progress', '{} runs in progress'),
		problem: failing > 0 && many(failing, '1 job is failing', '{} jobs are failing'),
	};
}

/**
 * @param {{hosts: {online: boolean, maintenance?: boolean}[], next_page_token?: string}} response
 * @returns {Tally}
 */
function tallyHosts({hosts, next_page_token: next}) {
	const offline = hosts.filter((host) => !host.online && !host.maintenance).length;

	return {
		count: hosts.length, more: Boolean(next),
		detail: `${t`${num(hosts.filter((host) => host.online).length)} online`}`,
		problem: offline > 0 && many(offline, '1 host is offline', '{} hosts are offline'),
	};
}

/**
 * @param {{apps: {state: string, hosts: number, healthy: number}[], next_page_token?: string}} response
 * @returns {Tally}
 */
function tallyApps({apps, next_page_token: next}) {
	const unhealthy = apps.filter((app) => app.state === 'failed' || app.state === 'running' && app.healthy < app.hosts).length;

	return {
		count: apps.length, more: Boolean(next),
		detail: many(sum(apps, (app) => app.healthy), '1 healthy instance', '{} healthy instances'),
		problem: unhealthy > 0 && many(unhealthy, '1 app is not healthy', '{} apps are not healthy'),
	};
}

/**
 * @param {{pipelines: {state: string}[], next_page_token?: string}} response
 * @returns {Tally}
 */
function tallyPipelines({pipelines, next_page_token: next}) {
	const {running = [], failed = []} = Object.groupBy(pipelines, (pipeline) => pipeline.state);

	return {
		count: pipelines.length, more: Boolean(next),
		detail: `${t`${num(running.length)} running`}`,
		problem: failed.length > 0 && many(failed.length, '1 pipeline has failed', '{} pipelines have failed'),
	};
}

export function Summary() {
	return html`<section class="summary" aria-label=${t`Summary`}>
		<${Count} title=${t`Services`} href="/portal/services" kind="service" path="/v1/naming/services?limit=1000" tally=${tallyServices} />
		<${Count} title=${t`Queues`} href="/portal/messages" kind="queue" path="/v1/mq/queues?limit=1000" tally=${tallyQueues} />
		<${Count} title=${t`Jobs`} href="/portal/jobs" kind="job" path="/v1/scheduling" tally=${tallyJobs} />
		<${Count} title=${t`Hosts`} href="/portal/hosts" kind="host" path="/v1/hosts/hosts?limit=1000" tally=${tallyHosts} />
		<${Count} title=${t`Apps`} href="/portal/hosts/apps" kind="app" path="/v1/hosts/apps?limit=1000" tally=${tallyApps} />
		<${Count} title=${t`Pipelines`} href="/portal/pipelines" kind="pipeline" path="/v1/pipelines?limit=1000" tally=${tallyPipelines} /></section>`;
}

/**
 * Count polls, because the live stream rejects a subscription to a disabled service.
 * @param {{title: string, href: string, kind: string, path: string, tally: (response: any) => Tally}} props
 */
function Count({title, href, kind, path, tally}) {
	const permitted = useMay('reads', kind);
	const {data, error} = /** @type {{data: {filtered?: boolean} | null, error: {code?: string, status?: number} | null}} */ (useGet(permitted && path, {every: refreshMs}));

	if (!data) {
		const disabled = error?.code === 'service_off' || error?.status === 404; // the root path of a disabled service is not routed
		const reason = permitted === false ? t`No permission` : disabled ? t`Disabled on this node` : error && t`Unavailable`;
		return html`<div><div class="soft">${title}</div><strong>–</strong><div class="soft">${reason}</div></div>`;
	}

	const {count, more, detail, problem} = tally(data);
	return html`<div><div><a href=${href}>${title}</a></div>
		<strong>${num(count)}${more && '+'}</strong><div class="soft">${detail}</div>
		${problem && html`<div><${Dot} is="warn" />${problem}</div>`}
		${data.filtered && html`<div class="soft">${t`some items hidden by permissions`}</div>`}
		${more && html`<div class="soft">${t`Based on the first ${num(count)}.`}</div>`}</div>`;
}
