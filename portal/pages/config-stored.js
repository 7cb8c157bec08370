// @ts-check
// Reads the contents of an item. One that the server withholds is a Secret from here on, so it cannot be sent as text.
import {html, useEffect, useRef} from '../lib/preact.js';
import {Answer, Dialog} from '../ui/parts.js';
import {useAllowed} from '../ui/rights.js';
import {useGet} from '../ui/server.js';
import {isRefused} from '../ui/standing.js';
import {t} from '../ui/text.js';
import {Opaque, Secret} from '../ui/values.js';
import {api, itemPath} from './config-data.js';

/** @typedef {{area: string, group: string, key: string}} Address */
/** @typedef {{hash: string, type: string, revision: number, actor: string, time: string, comment?: string, secret?: boolean}} Version */
/**
 * @typedef {object} Versions
 * @property {number} revision
 * @property {Version & {number: number}} [release]
 * @property {Version} [draft]
 * @property {Version & {at: string}} [scheduled]
 * @property {(Version & {name: string, rule: import('./config-rule.js').Rule})[]} [gray]
 * @property {{actor: string}} [deletion]
 * @property {{hash: string}} [schema]
 * @property {{which: string, latest: number}[]} [warnings]
 * @property {boolean} [deleted]
 * @property {boolean} [read_only]
 */
/** @typedef {Address & Versions} Item */
/** @typedef {Item & {which?: string, content?: string, secret?: boolean, cut?: boolean}} ItemContent */
/** @typedef {string | Opaque} Content */
/** @typedef {{status: number, code?: string}} Problem */
/**
 * @template Data
 * @typedef {{data: Data | null, error: Problem | null, reload: () => void}} Read
 */

/**
 * contentOf returns the content of a response that was requested without `reveal`.
 * @param {{content?: string, secret?: boolean} | null | undefined} response
 * @param {string} [fingerprint] Tells a secret from another.
 * @returns {Content}
 */
export const contentOf = (response, fingerprint) => response?.secret ? new Secret(fingerprint) : response?.content ?? '';

/**
 * useItem follows an item, which may be deleted. Its data has `item` if there is one.
 * @param {Address} at
 * @returns {Read<{item?: Item}>}
 */
export function useItem({area, group, key}) {
	const query = new URLSearchParams({deleted: 'true', area, group, prefix: key});
	const list = /** @type {Read<{items: Item[]}>} */ (useGet(`${api}/items?${query}`, {of: `config:${group}@${area}`}));
	return {...list, data: list.data && {item: list.data.items.find((item) => item.key === key)}};
}

/**
 * useAtRevision reads a part of an item, and reads it again when the item has another revision.
 * @param {string} path
 * @param {number | undefined} revision
 * @returns {Read<any>}
 */
export function useAtRevision(path, revision) {
	const read = useGet(path, {once: true});
	const last = useRef({path, revision});
	useEffect(() => {
		if (last.current.path === path && last.current.revision !== revision) read.reload();
		last.current = {path, revision};
	}, [path, revision]);
	return read;
}

/**
 * @param {Address} at
 * @param {string} which
 * @param {boolean} [reveal]
 */
export const contentPath = (at, which, reveal = false) =>
	`${itemPath(at)}?which=${encodeURIComponent(which)}${reveal ? '&reveal=true' : ''}`;

/**
 * useInherited returns the value that an item would override. A user may be allowed to read what their area inherits, but
 * not the item that it comes from, so that item is read only if its level does not have the whole content.
 * @param {ItemContent | undefined} level
 * @param {boolean} [reveal]
 * @returns {Read<{content: Content}>}
 */
export function useInherited(level, reveal = false) {
	const isInLevel = !level || (level.secret ? !reveal : !level.cut && !level.key.startsWith('_'));
	const read = useAtRevision(isInLevel ? '' : contentPath(level, level.which ?? 'release', reveal), level?.revision);
	if (isInLevel) return {...read, data: {content: contentOf(level)}};

	if (read.error && isRefused(read.error) && !level.secret) {
		return {...read, error: null, data: {content: new Opaque(`${t`You may not read the inherited value.`}`)}};
	}
	return {...read, data: read.data && {content: reveal ? read.data.content ?? '' : contentOf(read.data)}};
}

/**
 * @typedef {object} Stored
 * @property {Item} [own] The item, unless it is deleted.
 * @property {ItemContent} [above] The level that it inherits from, if it has no release.
 * @property {Content} live What clients get.
 * @property {Content} start What an edit begins with: the draft, or else what clients get.
 * @property {boolean} isSecret Whether start is a secret, which may be revealed.
 * @property {string} version Changes with live and with start, but not with the item's settings.
 */

/**
 * useStored reads what the editor needs. An item and its contents come from several requests, so it keeps the last state
 * until all have arrived at one revision. A write at that revision then replaces nothing but what was shown.
 * @param {Item | undefined} own
 * @param {ItemContent | undefined} inherited
 * @param {boolean} reveal
 * @returns {Read<Stored>}
 */
export function useStored(own, inherited, reveal) {
	const above = own?.release ? undefined : inherited;
	const fromAbove = useInherited(above, reveal);
	const release = useAtRevision(own?.release ? contentPath(own, 'release', reveal) : '', own?.revision);
	const draft = useAtRevision(own?.draft ? contentPath(own, 'draft', reveal) : '', own?.revision);
	const reads = [fromAbove, release, draft];

	const last = /** @type {{current: Stored | null}} */ (useRef(null));
	const isCurrent = (/** @type {'release' | 'draft'} */ which, /** @type {Read<Item>} */ read) =>
		!own?.[which] || read.data?.revision === own.revision;
	if (fromAbove.data && isCurrent('release', release) && isCurrent('draft', draft)) {
		// The hash of a secret is that of its ciphertext.
		const textOf = (/** @type {Read<ItemContent>} */ {data}, /** @type {Version} */ {hash}) =>
			reveal ? data?.content ?? '' : contentOf(data, hash);
		const live = own?.release ? textOf(release, own.release) : fromAbove.data.content;
		last.current = {
			own, above, live,
			start: own?.draft ? textOf(draft, own.draft) : live,
			isSecret: Boolean((draft.data ?? release.data ?? above)?.secret),
			version: [own?.release?.revision, own?.draft?.revision, above?.release?.revision].join(' '),
		};
	}

	// A content that is gone belongs to a revision that is about to arrive.
	const error = reads.map((read) => read.error).find((problem) => problem && problem.status !== 404) ?? null;
	const showsSecret = last.current?.isSecret && typeof last.current.start === 'string';
	if (error && isRefused(error) && (showsSecret || !reveal)) last.current = null;
	return {data: last.current, error, reload: () => reads.forEach((read) => read.reload())};
}

/**
 * useComparison reads two contents of an item, for `Sides`. The server compares them if both are secret, and the user may read them.
 * @param {Item} item
 * @param {string} from A name such as draft, gray:NAME or a release number. "nothing" stands for no content.
 * @param {string} to
 * @returns {Read<{from: Content, to: Content, revision: number}>} The revision is the oldest one that is shown.
 */
export function useComparison(item, from, to) {
	const left = useAtRevision(from === 'nothing' ? '' : contentPath(item, from), item.revision);
	const right = useAtRevision(to === 'nothing' ? '' : contentPath(item, to), item.revision);
	const areSecret = Boolean(left.data?.secret && right.data?.secret);
	const diff = useAtRevision(areSecret ? `${itemPath(item)}/diff?${new URLSearchParams({from, to})}` : '', item.revision);
	const reads = [left, right, diff];

	const isCompared = useAllowed('read', `secret/${item.area}/${item.group}/${item.key}`);
	const differentTo = isCompared ? to : undefined;

	const isComplete = (left.data || from === 'nothing') && (right.data || to === 'nothing') && (diff.data || !areSecret);
	const data = isComplete && {
		from: contentOf(left.data, from),
		to: contentOf(right.data, diff.data?.equal ? from : differentTo),
		revision: Math.min(item.revision, left.data?.revision ?? Infinity, right.data?.revision ?? Infinity),
	};
	return {
		data: data || null,
		error: reads.find((read) => read.error)?.error ?? null,
		reload: () => reads.forEach((read) => read.reload()),
	};
}

/**
 * NotLoaded stands in for a dialog that lacks its data, and says why.
 * @param {{title: unknown, of: Read<unknown>, close: () => void}} props
 */
export function NotLoaded({title, of, close}) {
	if (!of.error) return null;

	return html`<${Dialog} kind="box" label=${title} close=${close}><h1>${title}</h1>
		<${Answer} of=${{...of, data: null}} />
		<p class="row ends"><button class="main" onClick=${close}>${t`Close`}</button></p><//>`;
}
