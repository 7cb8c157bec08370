// The tree of keys on the left of the page.
import {html, useEffect, useMemo, useRef, useState} from '../lib/preact.js';
import {go, pathOf} from '../ui/address.js';
import {Levels, parentOf} from '../ui/levels.js';
import {noteFiltered} from '../ui/standing.js';
import {useLive} from '../ui/live.js';
import {actionEnded} from '../ui/server.js';
import {useSignal} from '../ui/signal.js';
import {num, t} from '../ui/text.js';
import {hasUnsaved, unsavedChanged} from '../ui/unsaved.js';
import {editIdOf} from './keys-edits.js';

const height = 26; // px of a row, as in ui.css

// addressOf is the page of a key, or of a folder, which ends with a slash.
export const addressOf = (path, isFolder = false) => '/portal/keys/' + (isFolder ? pathOf(path.slice(0, -1)) + '/' : pathOf(path));

// foldersOf gives all folders that a path lies in, the first one first, and itself if it is one.
export function foldersOf(path) {
	const folders = [];
	for (let i = path.indexOf('/'); i >= 0; i = path.indexOf('/', i + 1)) folders.push(path.slice(0, i + 1));
	return folders;
}

// useLevels keeps what the tree knows up to date.
function useLevels(open) {
	const [version, redraw] = useState(0);
	const levels = useMemo(() => new Levels(() => redraw((n) => n + 1)), []);
	useLive('keys:', (message) => levels.note(message));
	useEffect(() => { for (const folder of open) if (!levels.known.has(folder)) levels.load(folder); }, [open]);
	const filtered = [...open].some((folder) => levels.known.get(folder)?.filtered);
	useEffect(() => {
		const shown = new AbortController();
		noteFiltered(shown.signal, filtered);
		return () => shown.abort();
	}, [filtered]);
	return [levels, useMemo(() => levels.layOut(open), [version, open])];
}

// Tree draws only the rows in sight. at is the path that the page shows.
export function Tree({at, isFolder}) {
	const box = useRef(), [seenFrom, scrolled] = useState(0), [row, focus] = useState(0);
	const [open, setOpen] = useState(() => new Set(['', ...foldersOf(at)])), [levels, layout] = useLevels(open);
	useEffect(() => { setOpen((old) => new Set([...old, ...foldersOf(at)])); }, [at]);

	const toggle = (path) => setOpen((old) => {
		const now = new Set(old);
		if (!now.delete(path)) now.add(path);
		return now;
	});
	// A folder opens with its page. On a phone the page would hide the tree, so there it opens in place.
	const choose = (r) => {
		if (!r.folder || innerWidth > 800) go(addressOf(r.path, r.folder));
		if (r.folder && (r.path === at || innerWidth <= 800 || !open.has(r.path))) toggle(r.path);
	};
	useShownRow(box, levels.rowOf(layout, at), at, focus);
	useFocusedRow(box, row);
	useSignal(unsavedChanged);
	useEffect(() => actionEnded.listen(() => levels.note({event: 'reset'})), []); // not every user may open the live stream

	// The rows in sight, and some on both sides.
	const first = Math.max(0, Math.floor(seenFrom / height) - 10);
	const last = first + Math.ceil((box.current?.clientHeight ?? 900) / height) + 20, rows = levels.rowsOf(layout, first, last);
	const entry = row >= first && row < last ? row : rows[0]?.row; // where Tab comes in
	useEffect(() => {
		const empty = [...open].filter((folder) => !levels.known.get(folder)?.children.length);
		const inSight = new Map(empty.map((folder) => [folder, 0]));
		for (const r of rows) if (r.path !== null && !inSight.has(r.parent)) inSight.set(r.parent, r.place);
		levels.freshen(inSight);
		for (const r of rows) if (r.next) levels.load(r.parent, r.next);
	});

	const press = (e) => {
		const r = levels.rowsOf(layout, row, row + 1)[0], to = r && targetOf(e.key, r, {open, layout, levels});
		if (!r || to === undefined) return;
		e.preventDefault();
		if (to === 'toggle') toggle(r.path);
		else if (to === 'choose') choose(r);
		else focus(Math.min(layout.rows - 1, Math.max(0, to)));
	};

	const item = (r) => r.path === null
		? html`<p key=${'…' + r.parent} style=${placeOf(r)} role="presentation">${r.error ? r.error.detail : t`More …`}</p>`
		: html`<${Item} key=${r.path + !r.folder} r=${r} isAt=${r.path === at && !!r.folder === isFolder} isOpen=${open.has(r.path)}
			hasFocus=${r.row === entry} choose=${() => { focus(r.row); choose(r); }} toggle=${() => { focus(r.row); toggle(r.path); }} />`;
	return html`<div class="tree" role="tree" aria-label=${t`Keys`} ref=${box}
			onScroll=${(e) => scrolled(e.target.scrollTop)} onKeyDown=${press}>
		<div class="space" style=${{height: layout.rows * height + 'px'}} role="presentation">${rows.map(item)}</div></div>`;
}

// targetOf says what a key does on a row: a row to go to, 'toggle' or 'choose'.
function targetOf(key, r, {open, layout, levels}) {
	switch (key) {
	case 'ArrowDown': return r.row + 1;
	case 'ArrowUp': return r.row - 1;
	case 'PageDown': return r.row + 20;
	case 'PageUp': return r.row - 20;
	case 'Home': return 0;
	case 'End': return layout.rows - 1;
	case 'Enter': return 'choose';
	case 'ArrowRight': return !r.folder ? undefined : open.has(r.path) ? r.row + 1 : 'toggle';
	case 'ArrowLeft': return r.folder && open.has(r.path) ? 'toggle' : r.parent ? levels.rowOf(layout, r.parent) : undefined;
	}
}

// Deep folders are drawn in by less and less, so that names keep their room.
const placeOf = ({row, depth}) => ({
	top: 4 + row * height + 'px',
	paddingLeft: 8 + 14 * Math.min(depth, 8) + 2 * Math.max(0, Math.min(depth, 50) - 8) + 'px',
});

function Item({r, isAt, isOpen, hasFocus, choose, toggle}) {
	const click = (e) => {
		if (e.ctrlKey || e.metaKey || e.shiftKey) return; // another tab
		e.preventDefault();
		if (e.target.closest('.twist') && r.folder) toggle();
		else choose();
	};
	return html`<a role="treeitem" data-row=${r.row} tabindex=${hasFocus ? 0 : -1} href=${addressOf(r.path, r.folder)}
		title=${r.path} aria-level=${r.depth + 1} aria-selected=${isAt} aria-expanded=${r.folder ? isOpen : undefined}
		style=${placeOf(r)} onClick=${click}>
		<span class="twist" aria-hidden="true">${r.folder ? (isOpen ? '▾' : '▸') : ''}</span>
		<span class="name">${r.folder ? r.name.slice(0, -1) || '/' : r.name || t`(key equal to the prefix)`}</span>
		${r.folder && html`<span class="soft push">${num(r.keys)}${r.more && '+'}</span>`}
		${!r.folder && hasUnsaved(editIdOf(r.path)) && html`<span class="push accent" role="img" aria-label=${t`has a draft`}>●</span>`}</a>`;
}

// useShownRow brings the row of what the page shows into sight, once for each address.
function useShownRow(box, row, at, focus) {
	const shown = useRef(null);
	useEffect(() => {
		if (row < 0 || shown.current === at) return;
		shown.current = at;
		focus(row);
		scrollTo(box.current, row);
	}, [row, at]);
}

// useFocusedRow follows the keyboard. A row far away is drawn only after the tree has scrolled there.
function useFocusedRow(box, row) {
	const wanted = useRef(null);
	useEffect(() => {
		if (!box.current.contains(document.activeElement)) return;
		wanted.current = row;
		scrollTo(box.current, row);
	}, [row]);
	useEffect(() => {
		const item = wanted.current !== null && box.current.querySelector(`[data-row="${wanted.current}"]`);
		if (!item) return;
		wanted.current = null;
		item.focus({preventScroll: true});
	});
}

function scrollTo(view, row) {
	const top = row * height;
	if (top < view.scrollTop) view.scrollTop = top;
	if (top + 2 * height > view.scrollTop + view.clientHeight) view.scrollTop = top + 2 * height - view.clientHeight;
}
