// @ts-check
// Where to look for the cause of an alert.
import {segmentOf} from '../ui/address.js';

/** hiddenTarget is the target of an alert for a user who may not read what its rule watches. */
export const hiddenTarget = '(hidden)';

/**
 * targetLink returns the page of the item that an alert watches, or undefined if its target or condition is unknown.
 * @param {{on: string, target: string}} alert
 */
export function targetLink({on, target = ''}) {
	if (target === hiddenTarget) return undefined;

	const queue = `/portal/messages/queues/${segmentOf(target)}`;
	const service = `/portal/traces/service?name=${encodeURIComponent(target)}`;
	const pipeline = `/portal/pipelines/${segmentOf(target)}`;
	const host = `/portal/hosts/hosts/${segmentOf(target)}`;
	const app = `/portal/hosts/apps/${target.split('/').map(segmentOf).join('/')}`; // AREA/NAME

	return {
		backlog: queue, oldest_message: queue, dead_letters: `${queue}?show=dead`,
		error_rate: service, p99: service,
		pipeline_failed: pipeline, pipeline_stalled: pipeline,
		host_offline: host, disk: host,
		crash_loop: app, rollback: app,
		backup_failed: '/portal/cluster',
	}[on];
}
