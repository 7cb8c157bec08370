// @ts-check
// Inputs whose text must be parsed. While it has a mistake, they show it, and their form cannot be submitted. Otherwise
// the form would save the last text that could be parsed, which is not the one that the user sees.
import {html, useLayoutEffect, useRef, useState} from '../lib/preact.js';
import {exact, parseJSON} from './digits.js';
import {useModule} from './modules.js';
import {Field} from './parts.js';
import {t} from './text.js';
import {isSame} from './values.js';

/**
 * useParsed keeps the text of a value, and calls set with each text that can be parsed. It takes a new text when the
 * value changes from outside.
 * @template Value
 * @param {Value} value
 * @param {(value: Value) => void} set
 * @param {object} syntax
 * @param {(value: Value) => string} syntax.format
 * @param {(text: string, formatted: Value) => Value} syntax.parse Throws an Error that names the mistake. It also
 *   receives the value from which the text was made.
 */
export function useParsed(value, set, {format, parse}) {
	const stateOf = (/** @type {number} */ key) => ({key, formatted: value, parsed: value, text: format(value), mistake: ''});
	const [first] = useState(() => stateOf(0));
	const state = useRef(first);
	const [, redraw] = useState(0);
	if (!isSame(state.current.parsed, value)) state.current = stateOf(state.current.key + 1);

	/** @param {string} text */
	const type = (text) => {
		try {
			state.current = {...state.current, text, parsed: parse(text, state.current.formatted), mistake: ''};
			set(state.current.parsed);
		} catch (error) {
			state.current = {...state.current, text, mistake: /** @type {Error} */ (error).message};
		}
		redraw((n) => n + 1);
	};
	return {text: state.current.text, mistake: state.current.mistake, key: state.current.key, type};
}

/**
 * BlockSubmit keeps the form around it from being submitted, and brings the user to the mistake instead.
 */
export function BlockSubmit() {
	const ref = /** @type {{current: HTMLElement}} */ (useRef());
	useLayoutEffect(() => {
		const form = ref.current.closest('form');
		const block = (/** @type {Event} */ event) => {
			event.preventDefault();
			event.stopImmediatePropagation();
			ref.current.parentElement?.scrollIntoView({block: 'center'});
		};
		form?.addEventListener('submit', block, {capture: true});
		return () => form?.removeEventListener('submit', block, {capture: true});
	}, []);
	return html`<span ref=${ref} hidden></span>`;
}

/** @typedef {Record<string, string> | undefined} Pairs */

const lineBreakSign = '⏎';

/**
 * pairSyntax reads and writes one name and value per line.
 * @param {string} separator What it writes between them.
 * @param {RegExp} linePattern Captures the name and the value of a line.
 */
function pairSyntax(separator, linePattern) {
	const lineOf = (/** @type {string[]} */ [name, value]) => (name + separator + value).replace(/\r\n?|\n/g, lineBreakSign);

	/** @type {(line: string, number: number) => string[]} */
	const pairOf = (line, number) => {
		const [, name, value] = line.match(linePattern) ?? [];
		if (!name?.trim()) throw new Error(`${t`Line ${number} is "${line}". Expected: name${separator}value`}`);
		return [name.trim(), value.trim().replaceAll(lineBreakSign, '\n')];
	};

	/** @type {(text: string, formatted: Pairs) => Pairs} */
	const parse = (text, formatted) => {
		// A line cannot show every value exactly, such as one that ends with a space. An untouched line keeps its value.
		const untouched = new Map(Object.entries(formatted ?? {}).map((pair) => [lineOf(pair), pair]));

		const pairs = new Map();
		for (const [index, line] of text.split('\n').entries()) {
			if (!line.trim()) continue;

			const [name, value] = untouched.get(line) ?? pairOf(line, index + 1);
			if (pairs.has(name)) throw new Error(`${t`"${name}" is given twice.`}`);
			pairs.set(name, value);
		}
		return pairs.size > 0 ? Object.fromEntries(pairs) : undefined;
	};
	return {parse, format: (/** @type {Pairs} */ pairs) => Object.entries(pairs ?? {}).map(lineOf).join('\n')};
}

const settingSyntax = pairSyntax('=', /^([^=]*)=(.*)$/s);

// HTTP writes "kind: new", and the command line "kind=new".
const headerSyntax = pairSyntax(': ', /^([^:=]*)[:=](.*)$/s);

/**
 * PairsField edits names and values, such as labels. Without a line, the value is undefined.
 * @param {{name?: string, label: unknown, hint?: unknown, headers?: boolean, pairs: Pairs, set: (pairs: Pairs) => void}} props
 */
export function PairsField({headers, pairs, set, ...field}) {
	const {text, mistake, type} = useParsed(pairs, set, headers ? headerSyntax : settingSyntax);
	const input = (/** @type {{target: HTMLTextAreaElement}} */ event) => type(event.target.value);

	return html`<${Field} ...${field} error=${mistake}>
		<textarea class="mono" rows="2" spellcheck="false" value=${text} onInput=${input}></textarea>${mistake && html`<${BlockSubmit} />`}<//>`;
}

/** jsonSyntax is the syntax of a JSON object, for useParsed. */
export const jsonSyntax = {
	format: (/** @type {object} */ value) => JSON.stringify(value, null, 2),

	/** @param {string} text */
	parse(text) {
		const value = exact(parseJSON(text));
		if (value?.constructor !== Object) throw new Error(`${t`Expected: a JSON object`}`);
		return value;
	},
};

/**
 * JsonEditor edits the text of useParsed with jsonSyntax.
 * @param {{label: unknown, parsed: ReturnType<typeof useParsed>}} props
 */
export function JsonEditor({label, parsed: {text, mistake, key, type}}) {
	const editor = /** @type {{default: Function} | null} */ (useModule(() => import('./editor.js')));
	if (!editor) return html`<div class="wait"></div>`;

	return html`<${editor.default} key=${key} value=${text} language="json" label=${label} change=${type} />
		${mistake && html`<div class="note bad" role="alert">${t`This is not valid JSON: ${mistake}`}<${BlockSubmit} /></div>`}`;
}
