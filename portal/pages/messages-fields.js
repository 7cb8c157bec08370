// @ts-check
// The fields that the forms of topics, queues, webhooks, policies and virtual hosts share.
import {html} from '../lib/preact.js';
import {digitsOf, exact, integerOf} from '../ui/digits.js';
import {Field} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {t} from '../ui/text.js';

/** @typedef {Record<string, any>} Spec A definition, in the form in which it is sent. */
/** @typedef {Event & {target: HTMLInputElement}} InputEvent */
/**
 * @typedef {object} SpecField
 * @property {string} name
 * @property {unknown} label
 * @property {unknown} [hint]
 * @property {unknown} [usual] What applies while it is empty.
 * @property {boolean} [integer]
 * @property {boolean} [prose] It is a text for people.
 * @property {Record<string, unknown>} [options] The labels of its values. The first is the default.
 */

/**
 * specOf returns a stored object without the fields that only responses have. An update replaces the whole definition,
 * so all others stay, also those that the form does not show.
 * @param {Spec} stored
 * @param {string[]} statusFields
 * @returns {Spec}
 */
export function specOf(stored, statusFields) {
	const leftOut = ['revision', 'updated', 'actor', ...statusFields];
	return Object.fromEntries(Object.entries(exact(stored)).filter(([name]) => !leftOut.includes(name)));
}

/**
 * SpecFields edits some fields of a definition. One that is emptied is left out, and so gets its default.
 * @param {{fields: SpecField[], spec: Spec, set: (fields: Spec) => void}} props
 */
export function SpecFields({fields, spec, set}) {
	return fields.map(({name, label, hint, usual, integer, prose, options}) => {
		const change = (/** @type {InputEvent} */ {target: {value}}) => {
			const typed = integer ? integerOf(value) : value;
			set({[name]: value === '' ? undefined : typed});
		};

		const input = options
			? html`<select value=${spec[name] ?? Object.keys(options)[0]} onChange=${change}>
				${Object.entries(options).map(([value, text]) => html`<option value=${value}>${text}</option>`)}</select>`
			: html`<input class=${prose ? '' : 'mono'} value=${digitsOf(spec[name])} placeholder=${usual} spellcheck=${Boolean(prose)} onInput=${change} />`;
		return html`<${Field} key=${name} name=${name} label=${label} hint=${hint}>${input}<//>`;
	});
}

/**
 * useChoices loads the topics or queues that a form offers. Its result is null if they cannot all be listed.
 * @param {string | false} path
 * @param {'topics' | 'queues'} field
 * @returns {Spec[] | null}
 */
export function useChoices(path, field) {
	const {data, error} = /** @type {{data: Spec | null, error: unknown}} */ (useGet(path, {of: 'messages'}));
	if (!data) return error ? null : [];

	const isAllHidden = data.filtered && data[field].length === 0;
	return data.next_page_token || isAllHidden ? null : data[field];
}

/**
 * NameChoice selects one of some names. If they are unknown, the user types it.
 * @param {{names: string[] | undefined, value: string, set: (name: string) => void, optional?: boolean}} props
 */
export function NameChoice({names, value, set, optional}) {
	const change = (/** @type {InputEvent} */ e) => set(e.target.value);
	if (!names) return html`<input class="mono" value=${value} spellcheck="false" onInput=${change} />`;

	const offered = value && !names.includes(value) ? [value, ...names] : names;
	return html`<select value=${value} onChange=${change}>
		<option value="" disabled=${!optional}>${optional ? t`none` : t`Select …`}</option>
		${offered.map((name) => html`<option value=${name}>${name}</option>`)}</select>`;
}
