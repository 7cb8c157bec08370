// @ts-check
// The edits that a user has not saved. They live in the memory of their tab, so they outlast a click elsewhere and an
// expired session, and two tabs never share one.
//
// When the tab closes or reloads, it leaves its storable edits in the browser's storage, and the next tab that opens
// the same item takes them out. A hidden tab keeps a copy in its own storage, because a phone ends such tabs without
// notice. Edits that may hold a secret go into neither, so the browser asks before it drops them.
import {exact, parseJSON} from './digits.js';
import {Signal} from './signal.js';
import {isLeaving, ownsStorage} from './user.js';

/**
 * @template Value
 * @typedef {object} Unsaved
 * @property {Value} value What the user has made of it.
 * @property {Value} base What was stored when the user began.
 * @property {unknown} revision The revision of base.
 * @property {boolean} storable
 */

/** @type {Map<string, Unsaved<any>>} */
const edits = new Map();

/**
 * The names under which this tab has stored its edits while it tries to close.
 * @type {string[]}
 */
let handedOver = [];

/** unsavedChanged fires when an item gets or loses its edit. */
export const unsavedChanged = new Signal();

// Two closed tabs may each have left an edit of one item, so a name ends with the time.
const prefixOf = (/** @type {string} */ id) => `unsaved ${JSON.stringify(id)} `;

/** @param {string} id */
function newestStored(id) {
	if (!ownsStorage()) return undefined;
	return Object.keys(localStorage).filter((name) => name.startsWith(prefixOf(id))).sort().at(-1);
}

/** @param {string} id */
export const hasUnsaved = (id) => edits.has(id) || Boolean(newestStored(id));

/** @param {string} id */
export const getUnsaved = (id) => edits.get(id);

/**
 * adoptUnsaved takes over the edit that a closed tab has left, unless this tab has its own.
 * @param {string} id
 */
export function adoptUnsaved(id) {
	recoverCopy();
	const name = !edits.has(id) && newestStored(id);
	if (!name) return;

	edits.set(id, exact(parseJSON(localStorage.getItem(name) ?? '')));
	localStorage.removeItem(name);
}

/**
 * adoptUnsavedUnder is adoptUnsaved for all the items whose IDs begin with a prefix.
 * @param {string} prefix
 */
export function adoptUnsavedUnder(prefix) {
	for (const name of Object.keys(localStorage)) {
		const [, quotedId] = name.match(/^unsaved (".*") \d+$/s) ?? [];
		const id = quotedId && JSON.parse(quotedId);
		if (id?.startsWith(prefix)) adoptUnsaved(id);
	}
}

/**
 * @param {string} id
 * @param {Unsaved<unknown> | undefined} edit
 */
export function setUnsaved(id, edit) {
	const hadEdit = edits.has(id);
	if (edit) edits.set(id, edit);
	else edits.delete(id);
	if (hadEdit !== Boolean(edit)) unsavedChanged.notify();
}

/** unsavedIds lists the items that have an edit in this tab. */
export const unsavedIds = () => [...edits.keys()];

// handOver stores the edits, and reports whether it has stored all of them.
function handOver() {
	takeBack();
	if (!ownsStorage()) return edits.size === 0;

	for (const [id, edit] of edits) {
		if (!edit.storable) continue;

		const name = prefixOf(id) + Date.now();
		try {
			localStorage.setItem(name, JSON.stringify(edit));
			handedOver.push(name);
		} catch {
			// The storage is full. Browsers allow about 5 MB.
		}
	}
	return handedOver.length === edits.size;
}

function takeBack() {
	for (const name of handedOver) localStorage.removeItem(name);
	handedOver = [];
}

function keepCopy() {
	const storable = [...edits].filter(([, edit]) => edit.storable);
	if (!ownsStorage() || storable.length === 0) return;

	try {
		sessionStorage.setItem('unsaved', JSON.stringify({owner: localStorage.getItem('owner'), edits: storable}));
	} catch {
		// The storage is full.
	}
}

// takeCopy returns what this tab had when the browser ended it.
function takeCopy() {
	const text = sessionStorage.getItem('unsaved');
	sessionStorage.removeItem('unsaved');
	return /** @type {{owner: string, edits: [string, Unsaved<unknown>][]} | null} */ (text && exact(parseJSON(text)));
}

let copy = takeCopy();

// recoverCopy waits until the user of this tab is known, because the copy may be that of another one.
function recoverCopy() {
	if (!copy || !ownsStorage()) return;

	if (copy.owner === localStorage.getItem('owner')) {
		for (const [id, edit] of copy.edits) edits.set(id, edit);
	}
	copy = null;
}

document.addEventListener('visibilitychange', () => document.hidden ? keepCopy() : takeCopy());

// The user may still decide to stay, so this only tries whether everything fits.
addEventListener('beforeunload', (event) => {
	if (isLeaving()) return;

	if (!handOver()) event.preventDefault();
	takeBack();
});
addEventListener('pagehide', () => {
	recoverCopy();
	handOver();
	handedOver = [];
	edits.clear();
	takeCopy();
});
