// What a tree of folders knows of the server: for each folder its children, as far as somebody has scrolled. Only what is in
// sight is asked for, so a folder with a million keys costs no more than one with fifty.
import {call} from './server.js';

const firstPage = 500, largestPage = 5000; // children of one request
const newsPause = 150, countPause = 3000;  // ms until a new child is asked for, and a count that may have changed

// compareNames orders names as the server does, by their bytes. That is the order of code points, not of UTF-16.
function compareNames(a, b) {
	const weight = (unit) => unit >= 0xe000 ? unit - 0x800 : unit >= 0xd800 ? unit + 0x2000 : unit;
	let i = 0;
	while (i < a.length && i < b.length && a[i] === b[i]) i++;
	if (i === a.length || i === b.length) return a.length - b.length;
	return weight(a.charCodeAt(i)) - weight(b.charCodeAt(i));
}

// findChild gives the place of a name among sorted children, or where it would stand.
function findChild(children, name) {
	let low = 0, high = children.length;
	while (low < high) {
		const middle = (low + high) >> 1;
		if (compareNames(children[middle].name, name) < 0) low = middle + 1;
		else high = middle;
	}
	return low;
}

export const parentOf = (path) => path.slice(0, path.slice(0, -1).lastIndexOf('/') + 1);

// Levels keeps {children, more, error} of each folder that was opened. redraw is called when something has come.
export class Levels {
	constructor(redraw) {
		this.known = new Map(); // folder -> level
		this.redraw = redraw;
		this.clock = 0; // counts changes: a child that was read before the last one may be old
	}

	// load asks for the children from a place on, and puts them where the old ones stand.
	async load(folder, from = 0) {
		let level = this.known.get(folder);
		if (!level) this.known.set(folder, level = {children: [], more: false, changed: 0, due: Infinity});
		if (level.busy) return;

		const {children} = level, read = this.clock, limit = Math.min(Math.max(from, firstPage), largestPage);
		if (!children[from - 1]?.name) from = 0; // the key that is the folder's own name has none here to go on after
		const after = from ? '&after=' + encodeURIComponent(children[from - 1].name) : '';
		Object.assign(level, {busy: true, due: Infinity});
		try {
			const answer = await call('GET', `/v1/warehouse/tree?stale=true&limit=${limit}&prefix=${encodeURIComponent(folder)}${after}`);
			for (const child of answer.children) child.read = read;

			// The answer replaces all up to its last child, and what is behind it too if nothing follows.
			const last = answer.children.at(-1)?.name, at = answer.more ? findChild(children, last) : children.length;
			const end = children[at]?.name === last ? at + 1 : at;
			Object.assign(level, {
				read, error: null, filtered: answer.filtered, children: children.slice(0, from).concat(answer.children, children.slice(end)),
				more: answer.more && (end >= children.length || level.more),
			});
		} catch (error) {
			Object.assign(level, {error, due: performance.now() + countPause}); // then again
			setTimeout(this.redraw, countPause + 10);
		}
		level.busy = false;
		this.redraw();
	}

	// note takes a message of the live stream: which folders may have other children now?
	note({event, changes = []}) {
		this.clock++;
		for (const [folder, level] of this.known) {
			const news = event === 'reset' ? ['count'] : changes.map((change) => newsOf(folder, level, change)).filter(Boolean);
			if (!news.length) continue;

			const pause = news.includes('child') ? newsPause : countPause;
			level.changed = this.clock;
			level.due = Math.min(level.due, performance.now() + pause);
			setTimeout(this.redraw, pause + 10);
		}
	}

	// freshen asks again for what is in sight and may be old. inSight is folder -> place of its first child in sight.
	freshen(inSight) {
		for (const [folder, place] of inSight) {
			const level = this.known.get(folder), read = level?.children[place]?.read ?? level?.read;
			const waits = level?.due < Infinity && performance.now() < level.due;
			if (level && !level.busy && !waits && (read < level.changed || level.error)) this.load(folder, place);
		}
	}

	// layOut gives the rows of the tree as stretches of children that follow each other, and their number. Its cost depends
	// on the open folders alone.
	layOut(open) {
		const inside = new Map(), stretches = [];
		for (const folder of open) {
			if (folder) inside.set(parentOf(folder), [...inside.get(parentOf(folder)) ?? [], folder]);
		}

		let rows = 0;
		const add = (stretch, length) => {
			if (length > 0) stretches.push({...stretch, first: rows, length});
			rows += Math.max(0, length);
		};
		const walk = (folder, depth) => {
			const level = this.known.get(folder);
			if (!level) return;
			let from = 0;
			const places = (inside.get(folder) ?? []).map((path) => findChild(level.children, path.slice(folder.length)));
			for (const place of places.sort((a, b) => a - b)) {
				const child = level.children[place];
				if (!child?.folder || !open.has(folder + child.name) || place < from) continue;
				add({folder, depth, from}, place + 1 - from);
				walk(folder + child.name, depth + 1);
				from = place + 1;
			}
			add({folder, depth, from}, level.children.length - from);
			if (level.more) add({folder, depth, next: level.children.length}, 1);
			if (level.error && !level.children.length) add({folder, depth, error: level.error}, 1);
		};
		walk('', 0);
		return {stretches, rows};
	}

	// rowsOf gives the rows from first up to last of a layout. One without a path stands for more to come, or for an error.
	rowsOf({stretches}, first, last) {
		const out = [];
		for (const s of stretches) {
			for (let i = Math.max(first, s.first); i < Math.min(last, s.first + s.length); i++) {
				const row = {row: i, parent: s.folder, depth: s.depth, next: s.next, error: s.error, path: null};
				if (s.from !== undefined) {
					const place = s.from + i - s.first, child = this.known.get(s.folder).children[place];
					Object.assign(row, child, {place, path: s.folder + child.name});
				}
				out.push(row);
			}
		}
		return out;
	}

	// rowOf gives the row of a path, -1 if it isn't there (yet).
	rowOf({stretches}, path) {
		const folder = parentOf(path), level = this.known.get(folder), name = path.slice(folder.length);
		const place = level ? findChild(level.children, name) : -1;
		if (level?.children[place]?.name !== name) return -1;
		const s = stretches.find((s) => s.folder === folder && place >= s.from && place < s.from + s.length);
		return s ? s.first + place - s.from : -1;
	}
}

// newsOf tells what a changed key means for a folder: 'child' that came or went, 'count' of a folder in it, or nothing.
function newsOf(folder, level, {name, deleted}) {
	if (!name.startsWith(folder)) return '';
	const slash = name.indexOf('/', folder.length), child = slash < 0 ? name.slice(folder.length) : name.slice(folder.length, slash + 1);
	const place = findChild(level.children, child);
	if (place === level.children.length && level.more) return ''; // it is asked for when one scrolls there

	const there = level.children[place]?.name === child;
	if (slash < 0) return there === !deleted ? '' : 'child';
	return there && !deleted ? 'count' : 'child';
}
