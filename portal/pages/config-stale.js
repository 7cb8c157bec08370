// @ts-check
// The warning about a draft, a scheduled release or a canary release that was prepared from an older release.
import {html} from '../lib/preact.js';
import {useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {itemPath} from './config-data.js';

/** @typedef {{which: string, latest: number, diff?: string}} Warning */

/**
 * Stale shows what publishing the content that `which` names would undo. It shows nothing if that content is current.
 * @param {{at: {area: string, group: string, key: string}, which: string}} props
 */
export function Stale({at, which}) {
	const item = /** @type {{warnings?: Warning[]} | null} */ (useGet(itemPath(at), {of: `config:${at.group}@${at.area}`}).data);
	const warning = item?.warnings?.find((w) => w.which === which);
	if (!warning) return null;

	return html`<div class="note warn">
		${t`This was prepared before release ${warning.latest}. Publishing it undoes the changes that were published since.`}
		${warning.diff && html`<details><summary>${t`Changes that it undoes`}</summary><pre class="mono">${warning.diff}</pre></details>`}</div>`;
}
