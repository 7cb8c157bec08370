// @ts-check
// The status of a job, as all pages show it.
import {html} from '../lib/preact.js';
import {num, t} from '../ui/text.js';

/**
 * @typedef {object} JobState
 * @property {string} [blocked]
 * @property {boolean} [paused]
 * @property {number} [failures]
 * @property {string} [missed_run]
 * @property {number} [running] All unfinished runs, including the waiting ones.
 * @property {number} [waiting]
 * @property {string} [next]
 */

/** @param {JobState} state */
export const activityOf = ({running = 0, waiting = 0}) =>
	[running > waiting && t`${num(running - waiting)} running`, waiting && t`${num(waiting)} waiting`].filter(Boolean).join(', ');

/** @param {JobState} state */
export const statusOf = (state) =>
	[state.blocked && t`blocked`, state.failures && t`failing`, state.missed_run && t`missed its last run`, state.paused && t`paused`, activityOf(state)]
		.filter(Boolean).join(', ')
	|| (state.next ? t`on schedule` : t`idle`);

/** @param {{of: JobState}} props */
export function Status({of}) {
	const dot = of.failures || of.missed_run ? 'bad' : of.blocked || of.paused ? 'warn' : (of.running ?? 0) > (of.waiting ?? 0) ? 'live' : '';
	return html`<span class="state"><span class="dot ${dot}" aria-hidden="true"></span>${statusOf(of)}</span>`;
}
