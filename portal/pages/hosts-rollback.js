// @ts-check
// The rollback of an app, with a preview of what it changes.
import {html, useState} from '../lib/preact.js';
import {Sides} from '../ui/diff.js';
import {Answer, Confirm} from '../ui/parts.js';
import {Review} from '../ui/review.js';
import {call} from '../ui/server.js';
import {moment, num, t} from '../ui/text.js';
import {appName, appPath} from './hosts-apps.js';
import {api, Facts, formatLabels, refreshMs, usePolled} from './hosts-parts.js';
import {definitionOf, useReleases} from './hosts-releases.js';

/** @import {App, Release} from './hosts-apps.js' */
/** @import {Host, InputEvent} from './hosts-parts.js' */

const maxNamesShown = 12, maxAttempts = 5;

/**
 * activeNumber returns the release that the app runs or is moving to.
 * @param {App} app
 */
const activeNumber = (app) => app.rollout?.release ?? app.current;

/**
 * revisionOf changes when an app is applied, rolled back, stopped or started, but not as a rollout advances.
 * @param {App} app
 */
export const revisionOf = (app) => [app.latest.number, app.latest.created, activeNumber(app), app.state === 'stopped'].join();

/** @param {string[]} names */
function formatNames(names) {
	const shown = names.slice(0, maxNamesShown).join(', ');
	return names.length > maxNamesShown ? t`${shown} and ${num(names.length - maxNamesShown)} more` : shown;
}

/** @param {{app: App, close: () => void}} props */
export function RollBack({app, close}) {
	const response = useReleases(app, refreshMs);
	const releases = response.data?.releases ?? [];
	const candidates = releases.filter(({state, number}) => state === 'completed' && (app.rollout || number !== app.current));
	const title = t`Roll back ${appName(app)}?`;

	if (candidates.length) return html`<${Preview} ...${{app, title, releases, candidates, close}} />`;
	return html`<${Confirm} title=${title} verb=${t`Roll back`} ready=${false} close=${close}>
		<${Answer} of=${response}>${() => html`<p class="empty">${t`There is no other completed release.`}</p>`}<//><//>`;
}

/**
 * Preview names its target in the request. Releases are immutable, so the user gets the definition that they saw.
 * @param {{app: App, title: unknown, releases: Release[], candidates: Release[], close: () => void}} props
 */
function Preview({app, title, releases, candidates, close}) {
	const suggested = candidates.find(({number}) => number <= (app.current ?? 0)) ?? candidates[0]; // during a rollout, the current release
	const [chosen, setChosen] = useState(suggested.number);
	const target = candidates.find(({number}) => number === chosen) ?? suggested;
	const active = releases.find(({number}) => number === activeNumber(app)) ?? app.latest;

	/** @param {{revision: string, release: number}} seen */
	const rollBack = async ({revision, release}) => {
		// The server's revision also changes as a rollout advances, so a mismatch is a reason to look again.
		for (let attempt = 0; attempt < maxAttempts; attempt++) {
			const now = await call('GET', appPath(app));
			if (revisionOf(now) !== revision) break;
			try {
				return await call('POST', `${appPath(app, '/rollback')}&if_revision=${now.revision}`, {release});
			} catch (error) {
				if (/** @type {{code?: string}} */ (error).code !== 'revision_mismatch') throw error;
			}
		}
		throw new Error(`${t`The app has just changed, so nothing was rolled back.`}`);
	};
	const picker = html`<label class="row"><span>${t`Return to`}</span>
		<select value=${target.number} onChange=${(/** @type {InputEvent} */ e) => setChosen(Number(e.target.value))}>${candidates.map(({number, created}) => html`
			<option key=${number} value=${number}>${t`Release ${number}`} · ${moment(created)}</option>`)}</select></label>`;

	return html`<${Review} title=${title} about=${picker} choice=${chosen} verb=${t`Roll back`} action=${rollBack} close=${close}
		done=${t`${appName(app)} is returning to release ${target.number}.`}
		of=${{revision: revisionOf(app), release: target.number}} sides=${sidesOf(active, target, t`Current: release ${active.number}`)}>
		${releases.filter(({number}) => number !== active.number && number !== target.number).map((release) => {
			const hosts = (app.instances ?? []).filter((instance) => instance.release === release.number).map(({host}) => host);
			return hosts.length > 0 && html`<${Sides} always ...${sidesOf(release, target, t`Still on ${formatNames(hosts)}: release ${release.number}`)} />`;
		})}
		<${Placement} app=${app} active=${active} target=${target} />
		${Object.keys(target.config ?? {}).length > 0 && html`<p class="note">${t`The app gets the configuration values and secrets that release ${target.number} had. Only their versions are shown.`}</p>`}
		${app.state === 'stopped' && html`<p class="note warn">${t`The app is stopped. A rollback starts it.`}</p>`}<//>`;
}

/** @type {(from: Release, to: Release, left: unknown) => object} */
const sidesOf = (from, to, left) => ({from: definitionOf(from), to: definitionOf(to), left, right: t`After rollback: release ${to.number}`});

/**
 * Placement names the hosts on which the app stays, starts and stops.
 * @param {{app: App, active: Release, target: Release}} props
 */
function Placement({app, active, target}) {
	const before = (app.instances ?? []).map(({host}) => host);
	const mayMove = Boolean(app.rollout) || formatLabels(active.spec.hosts) !== formatLabels(target.spec.hosts);
	const labels = Object.entries(target.spec.hosts ?? {}).map((pair) => ['label', pair.join('=')]);
	const query = new URLSearchParams([['area', app.area ?? 'default'], ['limit', '1000'], ...labels]);
	/** @type {{data: {hosts: Host[], next_page_token?: string, filtered?: boolean} | null, error: object | null}} */
	const {data, error} = usePolled(mayMove && `${api}/hosts?${query}`, refreshMs);

	if (!mayMove) return html`<${Facts} facts=${[[t`Stays on`, formatNames(before)]]} />`;
	if (error || data?.next_page_token || data?.filtered) return html`<p class="note">${t`Not all hosts can be listed. Compare the labels under hosts above.`}</p>`;
	if (!data) return null;

	const after = data.hosts.filter((host) => !host.cluster).map(({name}) => name);
	return html`<${Facts} facts=${[
		[t`Stays on`, formatNames(before.filter((name) => after.includes(name)))],
		[t`Starts on`, formatNames(after.filter((name) => !before.includes(name)))],
		[t`Stops on`, formatNames(before.filter((name) => !after.includes(name)))],
	]} />`;
}
