// @ts-check
// Moves a request's error to the field that it is about, and puts it in the words of the form.
import {useLayoutEffect, useRef, useState} from '../lib/preact.js';
import {t} from './text.js';

/** @typedef {{status?: number, code?: string, detail?: string, errors?: {field?: string}[]}} Problem */
/** @typedef {{names: string[], label: string, invalid?: string, setErrors: (change: (old: string[]) => string[]) => void}} Field */

/** @type {WeakMap<Element, Field>} */
const fields = new WeakMap();

// A message begins with the paths of its fields, as in "rule, target: …" or "instances[0].port: …".
const leadingPaths = /^([\w.[\]-]+(?:, [\w.[\]-]+)*): /;

/**
 * useFieldError registers a Field. It returns the ref for its element, and the error to show.
 * @param {{name?: string, label: string, invalid?: string, error?: string}} props
 */
export function useFieldError({name = '', label, invalid, error}) {
	const ref = /** @type {{current: HTMLElement}} */ (useRef());
	const [errors, setErrors] = useState(/** @type {string[]} */ ([]));
	const shown = error || errors.at(-1);

	useLayoutEffect(() => { fields.set(ref.current, {names: name.split(' ').filter(Boolean), label, invalid, setErrors}); });
	useLayoutEffect(() => {
		ref.current.querySelector('input, select, textarea')?.setAttribute('aria-invalid', String(Boolean(shown)));
		if (shown) ref.current.scrollIntoView({block: 'nearest'});
	}, [shown]);
	return {ref, shown};
}

/**
 * usePlacement hands a problem to its field in the form around ref. The results of a search are beside their form, so
 * outside a form it looks in the whole page.
 * @param {Problem} problem
 */
export function usePlacement(problem) {
	const ref = /** @type {{current: HTMLElement}} */ (useRef());
	const [placed, setPlaced] = useState(false);

	useLayoutEffect(() => {
		const scope = ref.current.closest(problem.status === 400 ? 'form, dialog, main' : 'form');
		const form = [...scope?.querySelectorAll('.field') ?? []].filter((e) => e.getClientRects().length).flatMap((e) => fields.get(e) ?? []);
		const path = problem.errors?.[0]?.field ?? problem.detail?.match(leadingPaths)?.[1] ?? '';
		const field = problem.code === 'already_exists' && findField(form, 'name') || findField(form, path);
		setPlaced(Boolean(field));
		if (!field) {
			if (ref.current.closest('form, dialog')) ref.current.scrollIntoView({block: 'nearest'});
			return;
		}

		const text = problem.code === 'invalid_argument' && field.invalid || reword(problem.detail ?? '', form);
		field.setErrors((old) => [...old, text]);
		return () => field.setErrors((old) => old.filter((_, i) => i !== old.indexOf(text)));
	}, [problem.detail]);
	return {ref, placed};
}

/**
 * findField returns the field of a path. The server may name it with more or fewer parents, or name one of its entries.
 * @param {Field[]} form
 * @param {string} indexedPath
 */
function findField(form, indexedPath) {
	const path = indexedPath.replace(/\[.*?\]/g, '');
	const find = (/** @type {(name: string) => boolean} */ matches) => form.find((field) => field.names.some(matches));
	return find((name) => name === path) ?? find((name) => path.startsWith(`${name}.`))
		?? find((name) => path.endsWith(`.${name}`) || name.endsWith(`.${path}`));
}

/**
 * reword replaces the API's names and types in a message. Quoted text is the user's, and stays.
 * @param {string} message
 * @param {Field[]} form
 */
function reword(message, form) {
	const labelOf = (/** @type {string} */ path) => findField(form, path)?.label ?? path;
	const exactLabelOf = (/** @type {string} */ word) => form.find((field) => field.names.includes(word))?.label ?? word;

	const [lead = '', paths = ''] = message.match(leadingPaths) ?? [];
	const rest = message.slice(lead.length)
		.replace(/^"" is not valid/, `${t`a value is required`}`)
		.replace(/^"(a negative value)"/, '$1')
		.replace(/want (integer|a 64-bit integer written as a string)$/, `want ${t`a whole number`}`)
		.replace(/want number$/, `want ${t`a number`}`)
		.replace(/want number ([<>])= (\S+)$/, (_, sign, limit) => `want ${sign === '<' ? t`${limit} or less` : t`${limit} or more`}`)
		.replace(/"(?:[^"\\]|\\.)*"|: want |\w+(?:[._]\w+)+/g, (part) => part === ': want ' ? `. ${t`Expected:`} ` : exactLabelOf(part));
	return lead ? `${paths.split(', ').map(labelOf).join(', ')}: ${rest}` : rest;
}

/**
 * numberOf converts what was typed. Other text stays as it is, so that the server rejects it: NaN would be sent as null.
 * @param {string} text
 */
export const numberOf = (text) => Number.isFinite(Number(text)) ? Number(text) : text;
