// @ts-check
// The fields of a calendar, a concurrency limit and a job alert.
import {html} from '../lib/preact.js';
import {Field} from '../ui/parts.js';
import {t} from '../ui/text.js';
import {commaSyntax, daySyntax, lineSyntax, TextField} from './jobs-fields.js';

/** @typedef {import('../ui/edit.js').Edit<Record<string, any>>} Edit */
/** @typedef {{target: HTMLInputElement}} InputEvent */

/**
 * Input edits a text or a number. An empty one is left out.
 * @param {{edit: Edit, name: string, label: unknown, hint?: unknown, type?: string}} props
 */
function Input({edit, name, label, hint, ...input}) {
	const change = (/** @type {InputEvent} */ {target: {value}}) => {
		const typed = input.type === 'number' ? Number(value) : value;
		edit.set({[name]: value === '' ? undefined : typed});
	};

	return html`<${Field} name=${name} label=${label} hint=${hint}>
		<input class="mono" spellcheck="false" autocomplete="off" ...${input} value=${edit.value[name] ?? ''} onInput=${change} /><//>`;
}

/** @param {{edit: Edit, name: string}} props */
const ListInput = ({edit, name, ...field}) =>
	html`<${TextField} ...${field} name=${name} value=${edit.value[name]} set=${(/** @type {string[]} */ items) => edit.set({[name]: items})} />`;

/** @param {{edit: Edit}} props */
export const CalendarFields = ({edit}) => html`
	<${ListInput} edit=${edit} name="days" label=${t`Days`} rows=${6} syntax=${daySyntax}
		hint=${t`One per line: 2027-12-24, 12-25 for every year, sat, or a range such as 12-24/01-06.`} />
	<${Input} edit=${edit} name="description" label=${t`Description`} />`;

/** @param {{edit: Edit}} props */
export const LimitFields = ({edit}) => html`
	<${Input} edit=${edit} name="most" label=${t`Maximum concurrent runs`} hint=${t`0 blocks all runs.`} type="number" required />
	<${Input} edit=${edit} name="description" label=${t`Description`} />`;

/** @param {{edit: Edit}} props */
export const AlarmFields = ({edit}) => html`
	<div class="fields">
		<${Input} edit=${edit} name="area" label=${t`Area`} hint=${t`Leave empty for all areas.`} />
		<${ListInput} edit=${edit} name="labels" label=${t`Labels`} rows=${2} syntax=${lineSyntax} hint=${t`Only jobs with all of these, such as team=shop.`} />
		<${ListInput} edit=${edit} name="on" label=${t`Conditions`} syntax=${commaSyntax} hint=${t`failed, late, skipped, missing. Leave empty for all.`} />
		<${Input} edit=${edit} name="failures" label=${t`Failures in a row`} type="number" min="1" placeholder="1" />
		<${Input} edit=${edit} name="silence" label=${t`Missing after`} hint=${t`A job is missing if it has not succeeded for this long, such as 26h.`} />
		<${Input} edit=${edit} name="repeat" label=${t`Reminder interval`} hint=${t`Such as 4h. Leave empty for none.`} /></div>
	<${Input} edit=${edit} name="url" label=${t`URL`} hint=${t`Receives each notification as a POST request.`} />
	<${Input} edit=${edit} name="secret" label=${t`Signing key`} hint=${t`Optional. A Standard Webhooks key, which begins with whsec_.`} />
	<${Input} edit=${edit} name="email" label=${t`Or email`} hint=${t`Comma-separated addresses.`} />
	<${Input} edit=${edit} name="topic" label=${t`Or topic`} hint=${t`Receives each notification as a message.`} />`;
