// @ts-check
// One app: its rollout, instances, releases and logs.
import {html} from '../lib/preact.js';
import {Managed} from '../ui/managed.js';
import {Answer, Badge, Table, Tabs, When} from '../ui/parts.js';
import {many, num, t} from '../ui/text.js';
import {Actions} from './hosts-app-actions.js';
import {appLink, appLook, appName, appPath} from './hosts-apps.js';
import {Logs} from './hosts-logs.js';
import {base, HostName, MaintenanceBadge, progressMs, State, Up, usePolled} from './hosts-parts.js';
import {Releases} from './hosts-releases.js';

/** @import {App, Instance, Rollout} from './hosts-apps.js' */
/** @import {StateLook, TableColumn} from './hosts-parts.js' */

/** @param {{area: string, name: string, url: URL}} props */
export function AppPage({area, name, url}) {
	const response = usePolled(appPath({area, name}), progressMs);
	const link = appLink({area, name});
	const tabs = [
		{name: t`Instances`, href: link, Page: Instances},
		{name: t`Releases`, href: `${link}?show=releases`, Page: Releases},
		{name: t`Logs`, href: `${link}?show=logs`, Page: Logs},
	];
	const current = tabs.find((tab) => tab.href === `${link}?show=${url.searchParams.get('show')}`) ?? tabs[0];

	return html`<${Up} href="${base}/apps">${t`Apps`}<//><${Answer} of=${response}>${(/** @type {App} */ app) => html`
		<div class="row"><h1 class="mono">${appName(app)}</h1><${Managed} list="apps" item=${app} explain /><${Actions} app=${app} /></div>
		<p class="row lead"><${State} look=${appLook(app)} /><span class="soft">
			${app.current && t`Release ${app.current}` + ' · '}${t`healthy on ${num(app.healthy)} of ${many(app.hosts, '1 host', '{} hosts')}`}
			${app.owner && ' · ' + t`acts as ${app.owner}`}</span></p>
		${app.blocked && html`<p class="note warn wraps">${t`The app gets no new configuration or hosts: ${app.blocked}`}</p>`}
		${app.failure && html`<p class="note bad wraps sentence">${app.failure}</p>`}
		${app.rollout && html`<${Progress} app=${app} rollout=${app.rollout} />`}
		<${Tabs} label=${t`App`} at=${current.href} tabs=${tabs.map((tab) => [tab.name, tab.href])} />
		<section class="first"><${current.Page} app=${app} url=${url} /></section>`}<//>`;
}

/** @param {{app: App, rollout: Rollout}} props */
function Progress({app, rollout}) {
	/** @type {Record<string, unknown>} */
	const phases = {staging: t`Hosts are downloading the release.`, canary: t`The canary hosts go first.`, batches: t`Hosts are updated in batches.`};
	const awaiting = app.state === 'awaiting_promotion';

	return html`<div class=${awaiting ? 'note warn' : 'note'} role="status">
		<p class="row"><strong>${app.state === 'rolling_back' ? t`Rolling back to release ${rollout.release}` : t`Rolling out release ${rollout.release}`}</strong>
			<progress max=${app.hosts} value=${rollout.updated} aria-label=${t`progress`}></progress>
			<span>${t`${num(rollout.updated)} of ${many(app.hosts, '1 host', '{} hosts')} updated`}</span>
			<span class="soft">${t`started ${html`<${When} at=${rollout.started} />`}`}</span></p>
		<p>${awaiting ? t`The canary is healthy. Promote the release to continue, or roll back.` : phases[rollout.phase]}</p>
		${rollout.note && rollout.note !== app.failure && !awaiting && html`<p class="soft wraps sentence">${rollout.note}</p>`}</div>`;
}

/** @type {(instance: Instance) => StateLook} */
function instanceLook({online, state}) {
	/** @type {Record<string, StateLook>} */
	const looks = {
		pending: ['', t`pending`], starting: ['', t`starting`], healthy: ['live', t`healthy`],
		unhealthy: ['bad', t`unhealthy`], crashing: ['bad', t`crashing`], stopped: ['', t`stopped`],
	};
	// The last report of an offline host says nothing about the present.
	return online ? looks[state] ?? ['', state] : ['bad', t`host offline`];
}

/** @param {{app: App}} props */
function Instances({app}) {
	if (!app.instances?.length) return html`<p class="empty">${t`No host in the app's area has its labels. The app starts as soon as one does.`}</p>`;

	/** @type {TableColumn<Instance>[]} */
	const columns = [
		[t`Host`, ({host}) => html`<${HostName} name=${host} />`],
		[t`State`, (instance) => html`<${State} look=${instanceLook(instance)} /><${MaintenanceBadge} of=${instance} />`],
		[t`Release number`, ({release, wanted}) => html`${release ?? '–'}${wanted && wanted !== release && html` <${Badge}>→ ${wanted}<//>`}`],
		[t`Started`, ({started}) => started ? html`<${When} at=${started} />` : '–'],
		[t`Restarts`, ({restarts}) => num(restarts), 'num'],
		[t`Port`, ({port}) => port ?? '–', 'num'],
		['PID', ({pid}) => pid ?? '–', 'num'],
		[t`Last problem`, ({message}) => html`<div class="reason wraps">${message}</div>`],
	];
	return html`<${Table} label=${t`Instances`} rows=${app.instances} columns=${columns} />`;
}
