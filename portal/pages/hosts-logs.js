// @ts-check
// The log of an app on one host.
import {html, useEffect, useRef} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Answer} from '../ui/parts.js';
import {plainText} from '../ui/terminal.js';
import {many, t} from '../ui/text.js';
import {appPath} from './hosts-apps.js';
import {refreshMs, usePolled} from './hosts-parts.js';

/** @import {App} from './hosts-apps.js' */
/** @import {InputEvent} from './hosts-parts.js' */
/** @typedef {{host: string, text: string, error?: string}} HostLog */

const lineCounts = [100, 1000, 10_000];

/** @param {{app: App, url: URL}} props */
export function Logs({app, url}) {
	const instances = app.instances ?? [];
	const host = url.searchParams.get('host') ?? (instances.find((instance) => instance.online) ?? instances[0])?.host;
	const lines = Number(url.searchParams.get('lines')) || lineCounts[0];
	const response = usePolled(host && `${appPath(app, '/logs')}&host=${encodeURIComponent(host)}&lines=${lines}`, refreshMs);
	if (!host) return html`<p class="empty">${t`The app runs on no host.`}</p>`;

	return html`<div class="row tools">
			<select aria-label=${t`Host`} value=${host} onChange=${(/** @type {InputEvent} */ e) => setQuery({host: e.target.value})}>
				${instances.map((instance) => html`<option>${instance.host}</option>`)}</select>
			<select aria-label=${t`Number of lines`} value=${lines} onChange=${(/** @type {InputEvent} */ e) => setQuery({lines: e.target.value})}>
				${lineCounts.map((count) => html`<option value=${count}>${many(count, 'Last line', 'Last {} lines')}</option>`)}</select></div>
		<${Answer} of=${response}>${(/** @type {{hosts: HostLog[]}} */ {hosts}) => hosts.map((log) => html`<${Log} key=${log.host} log=${log} />`)}<//>`;
}

/**
 * Log follows the end of the text, unless the user has scrolled up.
 * @param {{log: HostLog}} props
 */
function Log({log}) {
	const box = useRef(/** @type {HTMLElement | null} */ (null));
	const following = useRef(true);
	useEffect(() => {
		if (box.current && following.current) box.current.scrollTop = box.current.scrollHeight;
	}, [log.text]);

	/** @param {{target: HTMLElement}} e */
	const scrolled = ({target}) => {
		following.current = target.scrollHeight - target.scrollTop - target.clientHeight < 30;
	};

	if (log.error) return html`<p class="note bad wraps">${log.error}</p>`;
	if (!log.text) return html`<p class="empty">${t`No output yet.`}</p>`;
	return html`<pre class="output app-log mono" tabindex="0" ref=${box} onScroll=${scrolled}>${plainText(log.text)}</pre>`;
}
