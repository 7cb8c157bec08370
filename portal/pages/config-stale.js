// @ts-check
// The warnings about a content that was prepared from an older release, and about replacing another user's draft.
import {html} from '../lib/preact.js';
import {escapeControls} from '../ui/diff.js';
import {useSelf} from '../ui/login.js';
import {Badge} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {itemPath} from './config-data.js';

/** @typedef {{which: string, latest: number, diff?: string}} Warning */

/**
 * @param {{warnings?: Warning[]} | undefined} item
 * @param {string} which
 */
export const isStale = (item, which) => Boolean(item?.warnings?.some((w) => w.which === which));

/**
 * PendingBadge names a content in a list, and marks it if it is stale.
 * @param {{item: {warnings?: Warning[]}, which: string, name: string, is?: string}} props
 */
export function PendingBadge({item, which, name, is}) {
	if (isStale(item, which)) return html`<${Badge} is="bad">${t`${name} (stale)`}<//>`;
	return html`<${Badge} is=${is}>${name}<//>`;
}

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
		<${Undone} diff=${warning.diff} /></div>`;
}

/**
 * Undone shows the diff of a warning, if it has one.
 * @param {{diff?: string}} props
 */
export function Undone({diff}) {
	if (!diff) return null;
	return html`<details><summary>${t`Changes that it undoes`}</summary><pre class="mono">${escapeControls(diff)}</pre></details>`;
}

/**
 * useOtherAuthor returns the author of an item's draft or drafted deletion, if that is another user.
 * @param {{draft?: {actor: string}, deletion?: {actor: string}}} [own]
 */
export function useOtherAuthor(own) {
	const user = /** @type {{user?: string}?} */ (useSelf())?.user, actor = (own?.draft ?? own?.deletion)?.actor;
	const author = actor?.slice(actor.indexOf(':') + 1);
	return user && author !== user ? author : undefined;
}

/**
 * Replaces warns, before a change, that the draft or drafted deletion which it ends is that of another user.
 * @param {{own?: {draft?: {actor: string}, deletion?: {actor: string}}}} props
 */
export function Replaces({own}) {
	const author = useOtherAuthor(own);
	if (!author) return null;
	return html`<div class="note warn">${t`This change replaces the draft by ${author}.`}</div>`;
}
