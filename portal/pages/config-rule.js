// @ts-check
// The fields of a rule that selects clients, for a canary release or a scope.
import {html} from '../lib/preact.js';
import {BlockSubmit, useParsed} from '../ui/parsed.js';
import {Field} from '../ui/parts.js';
import {t} from '../ui/text.js';

/** @typedef {Record<string, string[]> | undefined} Labels */
/** @typedef {{percent?: number, ips?: string[], labels?: Labels}} Rule */
/** @typedef {{target: HTMLInputElement}} InputEvent */

const percentSyntax = {
	format: (/** @type {number | undefined} */ percent) => String(percent ?? ''),
	parse: (/** @type {string} */ text) => text ? Number(text) : undefined,
};

const addressSyntax = {
	format: (/** @type {string[] | undefined} */ ips) => ips?.join(', ') ?? '',

	// A range may have spaces around its hyphen.
	parse: (/** @type {string} */ text) => text.replace(/\s*-\s*/g, '-').match(/[^\s,]+/g) ?? undefined,
};

/** @param {string} text */
function parseLabel(text) {
	const [, name, value] = text.match(/^([^=]+)=(.*)$/) ?? [];
	const lacksComma = /\s[^\s=]+=/.test(value ?? '');
	if (!name || lacksComma) throw new Error(`${t`"${text}" is not a label. Expected: name=value, with a comma between labels`}`);
	return {name: name.trim(), value: value.trim()};
}

const labelSyntax = {
	format: (/** @type {Labels} */ labels) =>
		Object.entries(labels ?? {}).flatMap(([name, values]) => values.map((value) => `${name}=${value}`)).join(', '),

	/** @type {(text: string) => Labels} */
	parse(text) {
		const labels = text.split(',').map((label) => label.trim()).filter(Boolean).map(parseLabel);
		if (labels.length === 0) return undefined;

		const byName = [...Map.groupBy(labels, (label) => label.name)];
		return Object.fromEntries(byName.map(([name, group]) => [name, group.map((label) => label.value)]));
	},
};

/**
 * RuleFields edits a rule. A field that the user leaves alone keeps its exact value.
 * @param {{rule: Rule, set: (rule: Rule) => void, children?: unknown}} props
 */
export function RuleFields({rule, set, children}) {
	const percent = useParsed(rule.percent, (next) => set({...rule, percent: next}), percentSyntax);
	const ips = useParsed(rule.ips, (next) => set({...rule, ips: next}), addressSyntax);
	const labels = useParsed(rule.labels, (next) => set({...rule, labels: next}), labelSyntax);
	const bind = (/** @type {ReturnType<typeof useParsed>} */ {text, type}) =>
		({value: text, onInput: (/** @type {InputEvent} */ event) => type(event.target.value)});

	return html`<div class="fields">${children}
		<${Field} name="percent" label=${t`Percentage of clients`}><input type="number" min="0.01" max="100" step="any" ...${bind(percent)} /><//>
		<${Field} name="ips" label=${t`Addresses`}><input class="mono" placeholder="10.1.0.0/16" ...${bind(ips)} /><//>
		<${Field} name="labels" label=${t`Labels`} error=${labels.mistake}>
			<input class="mono" placeholder="tier=gold, zone=a" ...${bind(labels)} />${labels.mistake && html`<${BlockSubmit} />`}<//>
		<p class="soft">${t`A client must match all fields that you fill in.`}</p></div>`;
}

/**
 * RuleName is the field for the name of a new canary release or scope.
 * @param {{name: string, set: (name: string) => void}} props
 */
export const RuleName = ({name, set}) => html`<${Field} name="name" label=${t`Name`}>
	<input class="mono" required pattern="[A-Za-z0-9_.\\-]+" maxlength="128" value=${name}
		onInput=${(/** @type {InputEvent} */ event) => set(event.target.value)} /><//>`;
