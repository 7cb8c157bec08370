// @ts-check
// The buttons of an app, and their confirmations.
import {html, useState} from '../lib/preact.js';
import {Names} from '../ui/each.js';
import {checkUnchanged} from '../ui/edit.js';
import {Confirm} from '../ui/parts.js';
import {useAllowed} from '../ui/rights.js';
import {call} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {appName, appPath} from './hosts-apps.js';
import {revisionOf, RollBack} from './hosts-rollback.js';

/** @import {App} from './hosts-apps.js' */
/** @typedef {{app: App, close: () => void}} DialogProps */

/** @param {{app: App}} props */
export function Actions({app}) {
	const [dialog, setDialog] = useState(/** @type {{Shown: Function} | null} */ (null));
	const open = (/** @type {Function} */ Shown) => () => setDialog({Shown});
	if (!useAllowed('write', `app/${app.area ?? 'default'}/${app.name}`)) return null;

	return html`<span data-writes class="row push">
			${app.state === 'awaiting_promotion' && html`<button class="main" onClick=${open(Promote)}>${t`Promote …`}</button>`}
			<button disabled=${!app.current} onClick=${open(RollBack)}>${t`Roll back …`}</button>
			${app.state === 'stopped' ? html`<button disabled=${!app.current} onClick=${open(Start)}>${t`Start …`}</button>` : html`
				<button disabled=${!app.current || Boolean(app.rollout)} onClick=${open(Restart)}>${t`Restart …`}</button>
				<button class="danger" onClick=${open(Stop)}>${t`Stop …`}</button>`}</span>
		${dialog && html`<${dialog.Shown} app=${app} close=${() => setDialog(null)} />`}`;
}

/**
 * useAsSeen keeps the app as the dialog first showed it. Its function fails if the app has changed since: the server would
 * promote a newer release, or start an app that somebody has just stopped.
 * @param {App} latest
 * @returns {[App, (operation: string) => Promise<unknown>]}
 */
function useAsSeen(latest) {
	const [app] = useState(latest);
	const post = async (/** @type {string} */ operation) => {
		checkUnchanged(revisionOf(app), revisionOf(await call('GET', appPath(app))));
		return call('POST', appPath(app, operation), {});
	};
	return [app, post];
}

/** @param {App} app */
const countHosts = (app) => many(app.hosts, '1 host', '{} hosts');

/** @param {{app: App}} props */
const HostNames = ({app: {instances = []}}) => instances.length > 0 && html`<${Names} names=${instances.map(({host}) => host)} />`;

/** @param {DialogProps} props */
function Promote({app: latest, close}) {
	const [app, post] = useAsSeen(latest), release = app.rollout?.release;

	return html`<${Confirm} title=${t`Promote release ${release}?`} verb=${t`Promote release`} done=${t`Release ${release} was promoted.`}
		action=${() => post('/promote')} close=${close}>
		<p>${t`The rollout of ${appName(app)} continues until all of these hosts run release ${release}.`}</p><${HostNames} app=${app} /><//>`;
}

/** @param {DialogProps} props */
function Start({app: latest, close}) {
	const [app, post] = useAsSeen(latest);

	return html`<${Confirm} title=${t`Start ${appName(app)}?`} verb=${t`Start`} done=${t`${appName(app)} is starting.`} action=${() => post('/restart')} close=${close}>
		<p>${t`Release ${app.current} starts on ${countHosts(app)} at once.`}</p><${HostNames} app=${app} /><//>`;
}

/** @param {DialogProps} props */
function Restart({app: latest, close}) {
	const [app, post] = useAsSeen(latest);

	return html`<${Confirm} title=${t`Restart ${appName(app)}?`} verb=${t`Restart`} done=${t`${appName(app)} is restarting.`} action=${() => post('/restart')} close=${close}>
		<p>${t`The app restarts on ${countHosts(app)}, one batch at a time.`}</p><${HostNames} app=${app} /><//>`;
}

/**
 * Stop works whatever has changed meanwhile, because it is what users do in an emergency.
 * @param {DialogProps} props
 */
function Stop({app, close}) {
	return html`<${Confirm} danger title=${t`Stop ${appName(app)}?`} verb=${t`Stop`} done=${t`${appName(app)} is stopping.`} word=${app.name}
		action=${() => call('POST', appPath(app, '/stop'), {})} close=${close}>
		<p>${t`The app stops on ${countHosts(app)} at once.`} ${t`The next release starts it again.`}
			${app.rollout && html` ${t`The rollout of release ${app.rollout.release} ends.`}`}</p><${HostNames} app=${app} /><//>`;
}
