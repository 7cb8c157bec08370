// @ts-check
// The unsaved texts of keys.
import {useEdit} from '../ui/edit.js';
import {adoptUnsavedUnder, getUnsaved, hasUnsaved, setUnsaved, unsavedIds} from '../ui/unsaved.js';
import {isSame} from '../ui/values.js';

/** @typedef {{deleted?: boolean, mod_revision: number}} Version */

const idPrefix = 'key ';

/** @param {string} key */
export const editIdOf = (key) => idPrefix + key;

/**
 * useKeyEdit is useEdit for a key. `overtaken` says that somebody has changed the value since the edit began. A new
 * revision alone does not count, since a rename and a new expiry make one too.
 * @param {string} key
 * @param {Version} now
 * @param {string | import('../ui/values.js').Binary} value
 */
export function useKeyEdit(key, now, value) {
	const id = editIdOf(key);
	const revision = now.deleted ? 0 : now.mod_revision;
	const edit = useEdit({id, value, revision, storable: true});

	const cameOrWent = !edit.revision !== !revision;
	return {...edit, overtaken: cameOrWent || !isSame(edit.base, value)};
}

/**
 * moveEdits lets unsaved texts follow the rename of a key or a folder. It returns the keys whose text has stayed behind,
 * because the new name has one too.
 * @param {string} from
 * @param {string} to
 * @param {(key: string) => Promise<boolean>} wasSkipped Tells whether a key has kept its name.
 */
export async function moveEdits(from, to, wasSkipped) {
	adoptUnsavedUnder(editIdOf(from));
	const isRenamed = (/** @type {string} */ id) => from.endsWith('/') ? id.startsWith(editIdOf(from)) : id === editIdOf(from);

	const leftBehind = [];
	for (const id of unsavedIds().filter(isRenamed)) {
		const key = id.slice(idPrefix.length);
		if (await wasSkipped(key)) continue;

		const newId = editIdOf(to + key.slice(from.length));
		if (hasUnsaved(newId)) {
			leftBehind.push(key);
			continue;
		}
		setUnsaved(newId, getUnsaved(id));
		setUnsaved(id, undefined);
	}
	return leftBehind;
}
