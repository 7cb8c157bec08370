// What all pages of jobs know: addresses, and how states, times and schedules are said.
import {html} from '../lib/preact.js';
import {When} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {language, many, moment, num, t} from '../ui/text.js';
import {setUnsaved} from '../ui/unsaved.js';

export const api = '/v1/scheduling', base = '/portal/jobs';

// jobPath is the address of an operation on a job, such as jobPath(job, '/run').
export const jobPath = ({area, name}, operation = '') => `${api}/jobs/${encodeURIComponent(name)}${operation}?area=${encodeURIComponent(area)}`;
export const jobLink = ({area, name}) => `${base}/${encodeURIComponent(area)}/${encodeURIComponent(name)}`;

// fullName leaves the area default out, as the command line does.
export const fullName = ({area, name}) => !area || area === 'default' ? name : `${area}/${name}`;

export const editIdOf = ({area, name}) => `job ${area}/${name}`;

// deleteJob also drops the job's unsaved edit, which no page could reach any more.
export async function deleteJob(job, revision) {
	await call('DELETE', `${jobPath(job)}&if_revision=${revision}`);
	setUnsaved(editIdOf(job), undefined);
}

// Each state has a shape and a word. What is well has no colour.
const states = () => ({
	waiting: ['', t`waiting`], running: ['live', t`running`], succeeded: ['live', t`succeeded`], failed: ['bad', t`failed`], timed_out: ['bad', t`timed out`],
	lost: ['bad', t`lost`], killed: ['warn', t`killed`], skipped: ['warn', t`skipped`],
});
export const stateWord = (state) => states()[state]?.[1] ?? state;
export const isBad = (state) => ['failed', 'timed_out', 'lost'].includes(state);
export const isOpen = (state) => ['waiting', 'running'].includes(state);

export const State = ({of, children}) => html`<span class="state"><span class="dot ${states()[of]?.[0] ?? ''}" aria-hidden="true"></span>${stateWord(of)}${children}</span>`;

// secondsOf reads a duration of the server, such as 1m30.5s.
const units = {h: 3600, m: 60, s: 1, ms: 1e-3, µs: 1e-6, ns: 1e-9};
export const secondsOf = (text) => [...(text ?? '').matchAll(/([\d.]+)(ms|µs|ns|h|m|s)/g)].reduce((sum, [, n, unit]) => sum + n * units[unit], 0);

// tookText says seconds as people do.
export function tookText(seconds) {
	if (seconds < 1) return t`${num(Math.round(seconds * 1000))} ms`;
	if (seconds < 100) return t`${num(Math.round(seconds * 10) / 10)} s`;
	if (seconds < 5400) return t`${num(Math.round(seconds / 60))} min`;
	return t`${num(Math.round(seconds / 360) / 10)} h`;
}

export const took = (run) => run.started ? ((run.ended ? new Date(run.ended) : new Date()) - new Date(run.started)) / 1000 : null;
export const isLate = (run, after) => secondsOf(run.late) >= (secondsOf(after) || 60);

// conditionText names the outcome that a dependency waits for, unless that is success.
export const conditionText = (on) => ({failure: t`on failure`, end: t`on completion`})[on];

// upstreamText lists the jobs that a job runs after, with their conditions.
export const upstreamText = (after = []) => after.map(({area, job, on}) => {
	const name = fullName({area, name: job});
	return conditionText(on) ? `${name} (${conditionText(on)})` : name;
}).join(', ');

// dueText says shortly when a job is due.
export function dueText({schedule, after}) {
	const names = upstreamText(after);
	const when = !schedule ? '' : schedule.cron ? html`<span class="mono">${schedule.cron}</span>`
		: schedule.quartz ? html`Quartz <span class="mono">${schedule.quartz}</span>` : schedule.every ? t`every ${shortTime(schedule.every)}`
		: schedule.after_end ? t`${shortTime(schedule.after_end)} after the previous run ends` : schedule.at ? t`once, ${moment(schedule.at)}` : '';
	if (!when && !names) return t`manual`;
	return html`${when}${when && names && ', '}${names && t`after ${names}`}`;
}

// ScheduleWarning shows why a schedule may not do what its author expects.
export const ScheduleWarning = ({text}) => text ? html`<p class="note warn sentence">${text}</p>` : '';

// zoneOf returns the time zone in which a job's schedule is evaluated, or '' if it has no schedule.
export const zoneOf = ({schedule}) => schedule ? schedule.zone || 'UTC' : '';

// startedText confirms a backfill.
export const startedText = ({runs = []}) => many(runs.length, '1 run was started.', '{} runs were started.');

// shortTime drops the zeros of 1h0m0s.
export const shortTime = (duration) => duration.replace(/([hm])0s$/, '$1').replace(/h0m$/, 'h');

// wallTime is a due time as the clock of its zone shows it. Seconds stand there where some of the times beside it have any.
export const hasSeconds = (times) => times.some((time) => new Date(time).getUTCSeconds() > 0);
export function wallTime(time, zone = 'UTC', withSeconds = hasSeconds([time])) {
	const locale = language === 'zh' ? 'zh-CN' : 'en-GB';
	const second = withSeconds ? '2-digit' : undefined;
	return new Date(time).toLocaleString(locale, {timeZone: zone, weekday: 'short', day: 'numeric', month: 'short', year: 'numeric', hour: '2-digit', minute: '2-digit', second});
}

// isZone is false for a name that is still being typed; formatting a time in it would throw.
function isZone(timeZone) {
	try { return Boolean(new Intl.DateTimeFormat('en', {timeZone})); } catch { return false; }
}

export const Times = ({times, zone}) => times && isZone(zone) && html`<ol class="times">${times.map((due) => html`<li><span>${wallTime(due.at, zone, hasSeconds(times.map((one) => one.at)))}</span>
	<span class="soft"><${When} at=${due.at} />${due.moved && ' · ' + t`shifted by daylight saving time`}</span></li>`)}
	${!times.length && html`<li class="soft">${t`No upcoming runs.`}</li>`}</ol>`;
