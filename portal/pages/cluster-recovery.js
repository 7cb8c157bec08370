// @ts-check
// The mode of a restored or handed-over cluster, and the periods that its uploaded backups can restore.
import {html, useState} from '../lib/preact.js';
import {Confirm, Table} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {moment, num, t} from '../ui/text.js';

/** @typedef {{checked_at?: string, failures?: {step: string, message: string}[], lost?: string, fork?: string}} Checks */
/** @typedef {{from: string, to: string, full_backups: number}} Period */
/** @typedef {{as_of?: string, older?: {name: string, as_of: string}[], missing?: string[]}} StreamAges */
/** @typedef {{lag: string, behind?: string[], error?: string, gap: boolean}} EventLogs */
/** @typedef {{topic?: string, from: string, to: string}} EventLogGap */
/** @typedef {{url: string, site: string, continuous: boolean, lag: string, gap: boolean, error?: string, streams?: StreamAges, event_logs?: EventLogs, event_log_gaps?: EventLogGap[], periods: Period[]}} Status */

const maxRows = 10;

/** @param {{mode?: string}} props */
export function Site({mode = 'active'}) {
	const [asking, setAsking] = useState(false);
	if (mode === 'active') return null;
	if (mode === 'replaced') return html`<p class="note bad">${t`This cluster was replaced by its standby, and serves no clients.`}</p>`;
	if (mode !== 'held') return html`<p class="note warn">${t`This cluster was handed over to its standby, and serves no clients.`}</p>`;

	return html`<p class="note warn row"><span>${t`This restored cluster is held: it runs no jobs, webhooks, pipelines, rollouts, alerts or backups.`}</span>
			<button data-writes class="push" onClick=${() => setAsking(true)}>${t`Resume the cluster …`}</button></p>
		${asking && html`<${Confirm} title=${t`Resume the cluster`} verb=${t`Start the held work`} close=${() => setAsking(false)}
			action=${() => call('POST', '/v1/system/cluster/resume', {})} done=${t`The cluster was resumed.`}>
			<p>${t`The cluster starts its jobs, webhooks, pipelines, rollouts, alerts and backups, and cannot be held again.`}</p>
			<p>${t`Stop the original cluster first, or both will run the same jobs and webhooks.`}</p><//>`}`;
}

/** @param {{status: Status}} props */
export function Uploads({status}) {
	const columns = [
		[t`Restorable from`, (/** @type {Period} */ p) => html`<time datetime=${p.from} title=${p.from}>${moment(p.from)}</time>`],
		[t`Restorable until`, (/** @type {Period} */ p) => html`<time datetime=${p.to} title=${p.to}>${moment(p.to)}</time>`],
		[t`Full backups`, (/** @type {Period} */ p) => num(p.full_backups), 'num'],
	];

	// Without anything to restore, a lag of zero would say that the backup is current.
	const hasLag = status.continuous && (status.periods.length > 0 || status.lag !== '0s');
	return html`${hasLag && status.site !== 'held' && html`<p>${t`Lag of the continuous backup: ${status.lag}.`}</p>`}
		<${Findings} status=${status} />
		${status.gap && html`<p class="note bad">${t`The backup has a gap. The newest writes can be restored after the next full backup.`}</p>`}
		${status.streams && html`<${Streams} ages=${status.streams} />`}
		${status.event_logs && html`<${EventLogNotes} logs=${status.event_logs} />`}
		${status.periods.length === 0 ? html`<${NoPeriods} status=${status} />` : html`<${TimeLine} periods=${status.periods} />
			<${Table} label=${t`Restorable periods`} rows=${status.periods.slice(-maxRows).reverse()} columns=${columns} />`}
		${status.periods.length > maxRows && html`<p class="soft">${t`The table has the newest ${maxRows} of ${num(status.periods.length)} periods.`}</p>`}
		${status.event_log_gaps?.map((gap) => html`<${GapNote} gap=${gap} />`)}`;
}

/** @param {{status: Status & Checks}} props */
function NoPeriods({status}) {
	const isListed = status.checked_at && !status.failures?.some(({step}) => step === 'listing');
	if (isListed || status.site === 'held') return html`<p class="soft">${t`No uploaded backup is known.`}</p>`;
	return html`<p class="note warn">${t`What can be restored is unknown until the store can be listed.`}</p>`;
}

/** @param {{gap: EventLogGap}} props */
function GapNote({gap}) {
	const text = gap.topic
		? t`A restore to a moment from ${moment(gap.from)} to ${moment(gap.to)} may lack messages of event log ${gap.topic}.`
		: t`A restore to a moment from ${moment(gap.from)} to ${moment(gap.to)} may lack messages of any event log.`;
	return html`<p class="note warn" title=${`${gap.from} – ${gap.to}`}>${text}</p>`;
}

/** @param {{status: Status & Checks}} props */
function Findings({status}) {
	const errors = status.failures?.length ? status.failures.map((f) => f.message) : [status.error].filter(Boolean);
	return html`${status.checked_at && html`<p class="soft">${t`Last check of the store: ${moment(status.checked_at)}.`}</p>`}
		${errors.map((error) => html`<p class="note bad">${t`Error:`} ${error}</p>`)}
		${status.lost && html`<p class="note bad">${t`Uploaded backups are missing or unusable:`} ${status.lost}</p>`}
		${status.fork && html`<p class="note bad">${t`The backups have two histories:`} ${status.fork}</p>`}`;
}

/** @param {{ages: StreamAges}} props */
function Streams({ages}) {
	if (!ages.as_of) return html`<p class="note bad">${t`No full backup has the JetStream streams.`}</p>`;

	const older = ages.older?.map((stream) => `${stream.name} (${moment(stream.as_of)})`).join(', ');
	const missing = ages.missing?.join(', ');
	return html`<p>${t`JetStream streams return to the full backup of ${moment(ages.as_of)}.`}</p>
		${older && html`<p class="note warn">${t`These streams return to an earlier full backup:`} ${older}</p>`}
		${missing && html`<p class="note bad">${t`No full backup has these streams:`} ${missing}</p>`}`;
}

/** @param {{logs: EventLogs}} props */
function EventLogNotes({logs}) {
	const topics = logs.behind?.join(', ');
	return html`${topics && html`<p class="note warn">${t`The backup of these event logs is ${logs.lag} behind: ${topics}.`}</p>`}
		${logs.error && html`<p class="note warn">${t`Error:`} ${logs.error}</p>`}
		${logs.gap && html`<p class="note bad">${t`An event log had messages that were not uploaded. The next full backup closes the gap.`}</p>`}`;
}

/** @param {{periods: Period[]}} props */
function TimeLine({periods}) {
	const start = Math.min(...periods.map((p) => Date.parse(p.from)));
	const end = Math.max(Date.now(), start + 1, ...periods.map((p) => Date.parse(p.to)));
	/** @param {string} time */
	const x = (time) => 1 + 98 * (Date.parse(time) - start) / (end - start) + '%';

	return html`<svg class="restorable" role="img" aria-label=${t`Time line of the restorable periods`}>
			<line class="all" x1="1%" x2="99%" y1="12" y2="12" />
			${periods.map((p) => html`<line x1=${x(p.from)} x2=${x(p.to)} y1="12" y2="12"><title>${moment(p.from)} – ${moment(p.to)}</title></line>`)}
		</svg>
		<p class="row soft"><span>${moment(start)}</span><span class="push">${moment(end)}</span></p>`;
}
