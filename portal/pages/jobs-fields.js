// @ts-check
// Inputs for the texts and lists of jobs, calendars and alerts.
import {html} from '../lib/preact.js';
import {useParsed} from '../ui/parsed.js';
import {Field} from '../ui/parts.js';
import {t} from '../ui/text.js';
import {isSame} from '../ui/values.js';

/**
 * @template Value
 * @typedef {{empty: Value, format: (value: Value) => string, parse: (text: string, formatted: Value) => Value}} Syntax
 */
/** @typedef {{area?: string, job: string, on?: string}} Dependency */

/** @type {(text: string, separator: RegExp) => string[]} */
const itemsOf = (text, separator) => text.split(separator).map((item) => item.trim()).filter(Boolean);

/**
 * A text area turns every line end into LF, so a text that had CRLF gets it back.
 * @type {Syntax<string>}
 */
export const textSyntax = {
	empty: '',
	format: (text) => text.replace(/\r\n?/g, '\n'),
	parse: (text, formatted) => formatted.includes('\r\n') ? text.replaceAll('\n', '\r\n') : text,
};

/** @type {Syntax<string[]>} */
export const commaSyntax = {empty: [], format: (names) => names.join(', '), parse: (text) => itemsOf(text, /,/)};

/** @type {Syntax<string[]>} */
export const lineSyntax = {empty: [], format: (items) => items.join('\n'), parse: (text) => itemsOf(text, /\n/)};

/** @type {Syntax<string[]>} */
export const daySyntax = {...lineSyntax, parse: (text) => itemsOf(text, /[\n,]/)};

/**
 * Arguments keep their spaces, and may be empty. Only the line ends after the last one mean nothing.
 * @type {Syntax<string[]>}
 */
export const argumentSyntax = {
	empty: [],
	format: (args) => textSyntax.format(args.join('\n')),
	parse: (text) => /[^\n]/.test(text) ? text.replace(/\n+$/, '').split('\n') : [],
};

/** @param {Dependency} dependency */
const formatDependency = ({area, job, on}) => (area ? `${area}/` : '') + job + (on ? `:${on}` : '');

/** @type {(text: string) => Dependency} */
function parseDependency(text) {
	const [, area, job, on] = text.match(/^(?:([^/:]+)\/)?([^:]*)(?::(.*))?$/) ?? [];
	return {...area && {area}, job, ...on && {on}};
}

/**
 * A dependency is written as [AREA/]JOB[:CONDITION].
 * @type {Syntax<Dependency[]>}
 */
export const dependencySyntax = {
	empty: [],
	format: (dependencies) => dependencies.map(formatDependency).join(', '),
	parse: (text) => itemsOf(text.replace(/\s*:\s*/g, ':'), /[\s,]/).map(parseDependency),
};

/**
 * fitsText reports whether the text of a value means that value. An argument with a line break would become two.
 * @template Value
 * @param {Value} value
 * @param {Syntax<Value>} syntax
 */
function fitsText(value, {format, parse}) {
	try {
		return isSame(parse(format(value), value), value);
	} catch {
		return false; // the JSON editor lets a field have any type
	}
}

/**
 * TextField edits a value as text, in several lines if it has rows. A value that typing would damage is read-only.
 * @template Value
 * @param {{name: string, label: unknown, hint?: unknown, rows?: number, syntax: Syntax<Value>, value?: Value, set: (value: Value) => void}} props
 */
export function TextField({value, ...props}) {
	const {name, label, syntax} = props;
	if (fitsText(value ?? syntax.empty, syntax)) return html`<${ParsedField} ...${props} value=${value ?? syntax.empty} />`;

	return html`<${Field} name=${name} label=${label} hint=${t`This field would change the value, so it can only be edited as JSON.`}>
		<input class="mono" readonly value=${JSON.stringify(value)} /><//>`;
}

/** @param {{name: string, label: unknown, rows?: number, syntax: Syntax<unknown>, value: unknown, set: (value: unknown) => void}} props */
function ParsedField({rows, syntax, value, set, ...field}) {
	const {text, type} = useParsed(value, set, syntax);
	const input = (/** @type {{target: HTMLInputElement}} */ event) => type(event.target.value);

	return html`<${Field} ...${field}><${rows ? 'textarea' : 'input'} class="mono" rows=${rows} spellcheck="false" value=${text} onInput=${input} /><//>`;
}
