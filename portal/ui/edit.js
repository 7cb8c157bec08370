// @ts-check
// An edit of something that others can change too. It carries the revision at which it began, so that saving it cannot
// undo a change that its author has not seen.
import {html, useLayoutEffect, useMemo, useRef, useState} from '../lib/preact.js';
import {Diff} from './diff.js';
import {t} from './text.js';
import {adoptUnsaved, getUnsaved, setUnsaved} from './unsaved.js';
import {isSame} from './values.js';

/**
 * @template Value
 * @typedef {object} Edit
 * @property {Value} value What the inputs show, and what a save sends.
 * @property {any} revision The condition of that save.
 * @property {Value} base What was stored when the edit began.
 * @property {Value} stored What is stored now.
 * @property {boolean} changed
 * @property {boolean} outdated Somebody has changed the item since the edit began. Show `Conflict`, and do not save.
 * @property {number} key Changes when the value has changed from outside. Give it to inputs that keep their own text.
 * @property {(value: Value) => void} write Takes what an input has made of the value.
 * @property {(fields: Partial<Value>) => void} set Is write for some fields of an object.
 * @property {(value: Value) => void} replace Is write for a value that did not come from an input.
 * @property {() => void} saved Reports that this `value` has been stored. What the user has typed since stays.
 * @property {() => void} discard
 * @property {() => void} rebase Continues the edit on what is stored now.
 */

let dialogEdits = 0;

/**
 * useEdit follows a stored value until the user changes it.
 * @template Value
 * @param {object} item
 * @param {Value} item.value The stored value: a text, or JSON data. It must stay current, as that of `useGet` does.
 * @param {unknown} item.revision Its revision. If the API has none, its condition, such as the list for `if_rules`.
 * @param {string} [item.id] Names the item, so that its edit outlasts the component. An edit in a dialog has none.
 * @param {boolean} [item.storable] The value cannot hold a secret, so the browser may store it when the tab closes.
 * @returns {Edit<Value>}
 */
export function useEdit({value: stored, revision, id: givenId, storable = false}) {
	const [ownId] = useState(() => `dialog ${++dialogEdits}`), id = givenId ?? ownId;
	useMemo(() => adoptUnsaved(id), [id]);
	useLayoutEffect(() => () => { if (!givenId) setUnsaved(id, undefined); }, [id]);

	// The response to a save comes before the new value does. Meanwhile the inputs must not go back to the old one,
	// and when it comes, it is no conflict for what the user has typed since.
	const lastSave = /** @type {{current?: {id: string, value: Value, revision: unknown}}} */ (useRef());
	if (lastSave.current && (lastSave.current.id !== id || !isSame(lastSave.current.revision, revision))) {
		const typedSince = lastSave.current.id === id && getUnsaved(id);
		if (typedSince && isSame(lastSave.current.value, stored)) setUnsaved(id, {...typedSince, base: stored, revision});
		lastSave.current = undefined;
	}

	// The edit ends by itself when the stored value has become the same, as after a save.
	const kept = getUnsaved(id);
	const mine = kept && !isSame(kept.value, stored) ? kept : undefined;
	useLayoutEffect(() => {
		if (kept && getUnsaved(id) === kept) setUnsaved(id, mine && {...mine, storable});
	}, [id, mine, storable]);

	const value = (mine ?? lastSave.current ?? {value: stored}).value;
	const [key, setInputValue] = useInputKey(id, value);
	const [, redraw] = useState(0);

	/** @param {import('./unsaved.js').Unsaved<Value> | undefined} edit */
	const keep = (edit) => {
		setUnsaved(id, edit && !isSame(edit.value, stored) ? edit : undefined);
		redraw((n) => n + 1);
	};
	const replace = (/** @type {Value} */ next) => keep({base: stored, revision, ...mine, storable, value: next});
	const write = (/** @type {Value} */ next) => {
		setInputValue(next);
		replace(next);
	};

	const saved = () => {
		lastSave.current = {id, value, revision: mine ? mine.revision : revision};
		if (isSame(getUnsaved(id)?.value, value)) setUnsaved(id, undefined);
		redraw((n) => n + 1);
	};
	const discard = () => {
		lastSave.current = undefined;
		keep(undefined);
	};

	return {
		value, stored, key, write, replace, saved, discard,
		revision: mine ? mine.revision : revision,
		base: mine ? mine.base : stored,
		changed: Boolean(mine),
		outdated: mine !== undefined && !isSame(mine.revision, revision),
		set: (fields) => write({...getUnsaved(id)?.value ?? value, ...fields}),
		rebase: () => keep(mine && {base: stored, revision, storable, value: merge(mine.base, mine.value, stored)}),
	};
}

/**
 * checkUnchanged stands in for a condition that the API lacks. A page learns of a change only at its next poll, and in a
 * background tab not at all, so a write first reads the item again.
 * @param {unknown} seen
 * @param {unknown} now
 */
export function checkUnchanged(seen, now) {
	if (!isSame(seen, now)) throw new Error(`${t`Somebody has just changed this, so nothing was done.`}`);
}

/**
 * useInputKey counts the values that did not come from the inputs. The function that it returns reports those that did.
 * @param {string} id
 * @param {unknown} value
 * @returns {[number, (value: unknown) => void]}
 */
function useInputKey(id, value) {
	const inputs = useRef({id, value, key: 0}).current;
	if (inputs.id !== id || !isSame(inputs.value, value)) Object.assign(inputs, {id, value, key: inputs.key + 1});
	return [inputs.key, (next) => { inputs.value = next; }];
}

/**
 * merge returns their version with the fields that the user has changed. A text or a list counts as one field.
 * @param {any} base
 * @param {any} mine
 * @param {any} theirs
 * @returns {any}
 */
function merge(base, mine, theirs) {
	if (isSame(base, mine)) return theirs;
	if (![base, mine, theirs].every(isRecord)) return mine;

	const names = Object.keys({...theirs, ...mine});
	const fields = names.map((name) => [name, merge(base[name], mine[name], theirs[name])]);
	return Object.fromEntries(fields.filter(([, field]) => field !== undefined));
}

const isRecord = (/** @type {unknown} */ value) => value?.constructor === Object;

/**
 * Conflict shows both versions of an outdated edit, and lets the user choose. `Form` includes it if it gets the edit.
 * @param {{edit: Edit<unknown>}} props
 */
export function Conflict({edit}) {
	const ref = /** @type {{current: HTMLElement | null}} */ (useRef());
	useLayoutEffect(() => { ref.current?.scrollIntoView({block: 'nearest'}); }, [edit.outdated]);
	if (!edit.outdated) return null;

	const [base, theirs, mine] = [edit.base, edit.stored, edit.value].map(comparable);
	return html`<div ref=${ref} class="note warn conflict">
		<p role="alert">${t`Somebody changed this while you were editing.`}
			${' '}${isRecord(edit.value) ? t`If you continue, the fields that you changed replace theirs.` : t`If you continue, your version replaces theirs.`}</p>
		<h2>${t`Their changes`}</h2>
		${isSame(base, theirs) ? html`<p class="soft">${t`They changed something that is not shown here.`}</p>` : html`<${Diff} from=${base} to=${theirs} />`}
		<h2>${t`Your changes`}</h2><${Diff} from=${base} to=${mine} />
		<p class="row"><button type="button" onClick=${edit.rebase}>${t`Continue with my changes`}</button>
			<button type="button" onClick=${edit.discard}>${t`Discard my changes`}</button></p></div>`;
}

const comparable = (/** @type {unknown} */ value) => isRecord(value) || Array.isArray(value) ? JSON.stringify(value, null, 2) : value;
