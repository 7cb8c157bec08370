// @ts-check
// The rows of a list operation, loaded page by page and kept current.
import {useEffect, useRef, useState} from '../lib/preact.js';
import {follow, onLive} from './live.js';
import {actionEnded, read, showCall, usualInterval} from './server.js';
import {isDown, isRefused, retryPause} from './standing.js';

export const pageSize = 500;
const pausePerPageMs = 200;

/**
 * @typedef {object} Source
 * @property {string} path
 * @property {string} field The member of a response that has the rows.
 * @property {string} [of] The subject of the live stream that tells of changes.
 * @property {boolean} [whole] The operation has no pages.
 * @property {number} [every] Milliseconds between two reloads of one page.
 * @property {(response: unknown) => void} [loaded]
 * @property {(row: unknown) => boolean} keep
 */

/** @typedef {{rows: unknown[], pages: number, next: string, done: boolean, cut: boolean, error: unknown}} Rows */

/** @type {Rows} */
const noRows = {rows: [], pages: 0, next: '', done: false, cut: false, error: null};

/** A Loader has at most one request open, so a reload and a further page cannot overwrite each other. */
class Loader {
	shown = noRows;
	wantedPages = 1;
	isOutdated = false;
	isReading = false;
	hasFailed = false;
	leaving = new AbortController();
	/** @type {number | undefined} */
	timer;

	/**
	 * @param {{current: Source}} source
	 * @param {(rows: Rows) => void} show
	 */
	constructor(source, show) {
		this.source = source;
		this.show = show;
	}

	/** reload reads all the pages that are shown again. Several changes in a row cost one more reload, not many. */
	reload() {
		this.isOutdated = true;
		this.catchUp();
	}

	/** noteChange reloads a short list at once. A long one waits, or a busy subject would keep it loading. */
	noteChange() {
		if (this.shown.pages <= 1) {
			this.reload();
		} else if (!this.isOutdated) {
			this.isOutdated = true;
			if (!this.isReading) this.reloadAfter(pausePerPageMs * this.shown.pages);
		}
	}

	/** @param {number} ms */
	reloadAfter(ms) {
		clearTimeout(this.timer);
		this.timer = setTimeout(() => document.hidden ? this.reloadAfter(1000) : this.reload(), ms);
	}

	more() {
		this.wantedPages = this.shown.pages + 1;
		this.catchUp();
	}

	stop() {
		clearTimeout(this.timer);
		this.leaving.abort();
	}

	async catchUp() {
		if (this.isReading) return;
		this.isReading = true;
		clearTimeout(this.timer);

		const start = this.isOutdated ? noRows : this.shown;
		this.isOutdated = false;
		const error = await this.readFrom(start).then(() => null, (problem) => problem);
		this.isReading = false;
		if (this.leaving.signal.aborted) return;

		this.hasFailed = Boolean(error) && isDown(error);
		if (error) this.publish({...isRefused(error) ? noRows : this.shown, error});

		// A long list is reloaded less often, so that it costs the server no more than a short one.
		const {of, every = of ? 0 : usualInterval} = this.source.current;
		if (this.hasFailed) this.reloadAfter(retryPause);
		else if (this.isOutdated) this.reloadAfter(pausePerPageMs * this.shown.pages);
		else if (every && !(error && isRefused(error))) this.reloadAfter(every * Math.max(1, this.shown.pages));
	}

	/**
	 * readFrom adds pages until there are enough. A reload shows them together, so that the list does not shrink meanwhile.
	 * @param {Rows} start
	 */
	async readFrom(start) {
		for (let rows = start; !rows.done && rows.pages < this.wantedPages;) {
			const before = rows;
			await read(this.pathOf(before.next), this.leaving.signal, (/** @type {any} */ response) => {
				if (this.leaving.signal.aborted) return;

				const {field, keep, loaded} = this.source.current, next = response.next_page_token ?? '';
				const added = (response[field] ?? []).filter(keep), cut = before.cut || Boolean(response.filtered);
				rows = {rows: before.rows.concat(added), pages: before.pages + 1, next, done: !next, cut, error: null};
				if (rows.done || rows.pages >= this.shown.pages) this.publish(rows);
				loaded?.(response);
			});
			this.leaving.signal.throwIfAborted();
		}
	}

	/** @param {string} token */
	pathOf(token) {
		const {path, whole} = this.source.current;
		if (whole) return path;
		return `${path}${path.includes('?') ? '&' : '?'}limit=${pageSize}${token && '&page_token=' + encodeURIComponent(token)}`;
	}

	/** @param {Rows} rows */
	publish(rows) {
		this.shown = rows;
		this.show(rows);
	}
}

/**
 * useRows loads the first page, and the next one at each call of `more`. What failed is asked again by itself.
 * @param {Source} source
 */
export function useRows(source) {
	const {path, of, every} = source;
	const [state, set] = useState({path, ...noRows});
	const newest = useRef(source), loader = /** @type {{current: Loader}} */ (useRef());
	newest.current = source;

	useEffect(() => {
		const list = loader.current = new Loader(newest, (rows) => set({path, ...rows}));
		const ends = [
			() => list.stop(),
			showCall(path),
			onLive((/** @type {boolean} */ live) => live && list.hasFailed && list.reload()),
			actionEnded.listen(() => list.reloadAfter(300)),
		];
		if (of) ends.push(follow(of, () => list.noteChange()));

		list.reload();
		return () => ends.forEach((end) => end());
	}, [path, of, every]);

	// The rows of another path would be shown, and acted on, under the new heading.
	const rows = state.path === path ? state : noRows;
	return {...rows, reload: () => loader.current.reload(), more: () => loader.current.more()};
}
