// @ts-check
// The overview's list of problems, each with a link to the page that fixes it.
import {html} from '../lib/preact.js';
import {manualAddress} from '../ui/guide.js';
import {useMay} from '../ui/login.js';
import {Dot, When} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {t, translate} from '../ui/text.js';
import {targetLink} from './alerts-target.js';

/** @typedef {{code: string, severity: string, subject: string, text: string, since: string, remedy: string, link?: string, runbook?: string}} Notice */
/** @typedef {{rule: string, on: string, target: string, state: string, text: string}} Alert */

const maxAlertsPerRule = 3;

/**
 * The notice of a firing rule does not name what the rule watches, because that needs another permission.
 * @param {{notices: Notice[]}} props
 */
export function Attention({notices}) {
	const wanted = useMay('reads', 'alert') && notices.some((notice) => notice.code === 'alert_firing');
	const alerts = /** @type {{alerts?: Alert[]} | null} */ (useGet(wanted && '/v1/alerts', {of: 'alerts'}).data)?.alerts ?? [];
	const alertsOf = (/** @type {Notice} */ {code, subject}) => alerts
		.filter((alert) => code === 'alert_firing' && alert.state === 'firing' && subject === `alert ${alert.rule}`);

	return html`<section><h2>${t`Needs attention`}</h2>
		<ul class="todo">${notices.map((notice) => html`<${Item} notice=${notice} alerts=${alertsOf(notice)} />`)}</ul></section>`;
}

// The server writes notices in English. The Chinese catalogue explains each code and its remedy.
// server says: no_majority, no_leader, no_status, no_spare, member_down, member_behind, not_ready, state_differs, disk_full
// server says: disk_nearly_full, disk_slow, files_nearly_used, store_full, store_nearly_full, quota_used, quota_nearly_used
// server says: disk_data_dropped, streams_disk_full, clock_stepped, upgrade_pending, history_large
// server says: limit_nearly_reached, limit_reached, config_schedule_conflict
// server says: clock_off, clock_behind_ids, versions_differ, insecure, certificate_ends, node_certificate_ends, doors_open
// server says: owner_not_permitted, jobs_failing, no_worker, service_down, service_protected, naming_not_ready
// server says: dead_letters_half_full, dead_letters_full, dead_limits_pinned
// server says: dead_letters, webhook_failing, queue_nearly_full, queue_full, backup_failed, maintenance
// server says: no_backup, backup_forked, backup_lagging, backup_gap, backup_lost, backup_overdue, cluster_held, cluster_handed_over
// server says: old_site_not_fenced, promoted_twice, promotion_unchecked, ids_ahead_of_restore, ids_run_out, ids_waiting
// server says: mqtt_backlog_full, mqtt_import_failed, definitions_failed, prepared_undecided
// server says: hosts_offline, app_crash_loop, app_rollout_failed, app_rollback_failing, app_host_behind, app_config_blocked
// server says: pipeline_failed, pipeline_pending, pipeline_loses_runtimes, pipeline_exceeds_limits, pipeline_retains_log
// server says: alert_firing, alert_delivery_failing, alert_rule_failing, alert_target_missing, telemetry_rejected, telemetry_not_forwarded
// server says: streams_lost, streams_damaged, streams_expired, streams_future_messages, streams_no_leader, streams_under_replicated
// server says: streams_given_up, streams_stuck, streams_not_moved, cluster_key_missing, migration_in_progress
// server says: stored_token_unusable, stored_token_ends, oidc_role_missing, sso_token_ends

/** @param {{notice: Notice, alerts: Alert[]}} props */
function Item({notice: {code, severity, text, since, remedy, link, runbook}, alerts}) {
	return html`<li><div><${Dot} is=${severity} />${text}</div>
		${alerts.slice(0, maxAlertsPerRule).map((alert) => html`<p class="soft">${t`When it fired:`} <a href=${targetLink(alert)}>${alert.text}</a></p>`)}
		<p class="row"><a href=${link ?? '/portal/cluster'}>${translate(code) === code ? remedy : translate(code)}</a>
			${runbook && html`<a class="push" href=${manualAddress(runbook)} target="_blank">${t`Runbook`}</a>`}
			<span class="soft">${t`First seen ${html`<${When} at=${since} />`}`}</span></p></li>`;
}
