// @ts-check
// Binds the text fields of a rule or a silence to its edit.

/** @typedef {import('../ui/edit.js').Edit<Record<string, string>>} Edit */

/**
 * inputOf returns the attributes of a field's input.
 * @param {Edit} edit
 * @param {string} name
 */
export const inputOf = (edit, name) => ({
	value: edit.value[name], spellcheck: false, autocomplete: 'off',
	onInput: (/** @type {{target: HTMLInputElement}} */ event) => edit.set({[name]: event.target.value}),
});

/**
 * submittedText returns a field for a request, or undefined if it is empty. Only what the user has typed is trimmed.
 * @param {Edit} edit
 * @param {string} name
 */
export function submittedText({value, stored}, name) {
	const text = value[name] === stored[name] ? value[name] : value[name].trim();
	return text || undefined;
}
