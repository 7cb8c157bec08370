// @ts-check
// Alert rules: list, create, edit, test and delete.
import {html, useState} from '../lib/preact.js';
import {useEdit} from '../ui/edit.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {ActionButton, Confirm, Field, Form, NameField, Owner} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {t} from '../ui/text.js';
import {inputOf, submittedText} from './alerts-fields.js';
import {refreshMs} from './hosts-parts.js';

/** @import {ListColumn} from './hosts-parts.js' */
/** @typedef {{name: string, on: string, target?: string, operation?: string, above?: number, window?: string, for?: string, url?: string, secret?: string, topic?: string, email?: string, repeat?: string, owner?: string, blocked?: string, revision?: number}} Rule */

/**
 * @typedef {object} Condition
 * @property {unknown} name
 * @property {unknown} [target] What the rule's target names.
 * @property {unknown} [unit] Unit of the threshold, if there is one.
 * @property {number} [scale] Units in a threshold of 1.
 * @property {boolean} [ofSpans] Whether it has an operation and a window.
 */

export const api = '/v1/alerts';
export const base = '/portal/alerts';

/** @returns {Record<string, Condition>} */
const conditions = () => ({
	error_rate: {name: t`Error rate`, target: t`Service`, unit: '%', scale: 100, ofSpans: true},
	p99: {name: t`p99 latency`, target: t`Service`, unit: 'ms', scale: 1000, ofSpans: true},
	backlog: {name: t`Queue backlog`, target: t`Queue`, unit: t`messages`},
	dead_letters: {name: t`Dead letters`, target: t`Queue`, unit: t`messages`},
	oldest_message: {name: t`Oldest message`, target: t`Queue`, unit: 's'},
	pipeline_failed: {name: t`Failed pipeline`, target: t`Pipeline`},
	pipeline_stalled: {name: t`Stalled pipeline`, target: t`Pipeline`},
	host_offline: {name: t`Offline host`, target: t`Host`},
	disk: {name: t`Disk usage`, target: t`Host`, unit: '%', scale: 100},
	crash_loop: {name: t`Crash loop`, target: t`App`},
	rollback: {name: t`Rolled-back release`, target: t`App`},
	backup_failed: {name: t`Failed backup`},
});

/** @type {(on: string) => Condition} */
const conditionOf = (on) => conditions()[on] ?? {name: on, target: t`Watched item`};
/** @param {number} scaled In binary, 0.07 * 100 is 7.000000000000001. */
const rounded = (scaled) => Number(scaled.toPrecision(15));
/** @param {Rule} rule */
const thresholdOf = (rule) => rounded((rule.above ?? 0) * (conditionOf(rule.on).scale ?? 1));
/** @param {string} name */
const rulePath = (name) => `${api}/rules/${encodeURIComponent(name)}`;

/** @param {Rule} rule */
function describe(rule) {
	const {name, unit} = conditionOf(rule.on);
	return unit ? `${name} > ${thresholdOf(rule)} ${unit}` : name;
}

/** @type {(name: string, head: unknown, value: (rule: Rule) => string) => ListColumn<Rule>} */
const monoColumn = (name, head, value) => ({name, head, value, cell: (rule) => value(rule) ? html`<span class="mono one-line">${value(rule)}</span>` : '–'});

/** @param {{url: URL}} props */
export function Rules({url}) {
	const [rules, setRules] = useState(/** @type {Rule[]} */ ([]));
	const [edited, edit] = useState(/** @type {{rule?: Rule} | null} */ (null));
	const current = rules.find((rule) => rule.name === edited?.rule?.name) ?? edited?.rule;

	const [dialog, setDialog] = useState(/** @type {unknown} */ (null));
	const confirmDelete = (/** @type {Rule} */ {name}) => setDialog(html`<${Confirm} danger title=${t`Delete the rule ${name}?`} verb=${t`Delete`}
		action=${() => call('DELETE', rulePath(name))} done=${t`The rule ${name} was deleted.`} close=${() => setDialog(null)}>
		<p>${t`Its condition will no longer be watched, and its firing alerts are resolved.`}</p><//>`);

	/** @type {ListColumn<Rule>[]} */
	const columns = [
		{name: 'name', head: t`Rule`, value: (rule) => rule.name, cell: (rule) => html`<span class="mono one-line">${rule.name}</span><${Managed} list="alerts" item=${rule} />`},
		{name: 'condition', head: t`Condition`, value: describe},
		monoColumn('target', t`Watched item`, (rule) => [rule.target ?? t`(each)`, rule.operation].filter(Boolean).join(' ')),
		monoColumn('notifies', t`Notifies`, (rule) => rule.url ?? rule.topic ?? rule.email ?? ''),
		{name: 'owner', head: t`Owner`, value: (rule) => rule.owner ?? '', cell: (rule) => html`<${Owner} of=${rule} />`},
		{name: 'actions', head: html`<span class="hidden">${t`Actions`}</span>`, cell: (rule) => html`<span class="acts" data-writes>
			<${ActionButton} class="bare" action=${() => call('POST', `${rulePath(rule.name)}/test`)}
				done=${t`The test notification of ${rule.name} was sent.`}>${t`Send test`}<//>
			<button class="bare" onClick=${() => edit({rule})}>${t`Edit …`}</button>
			<button class="bare danger" onClick=${() => confirmDelete(rule)}>${t`Delete …`}</button></span>`},
	];

	return html`<p class="row"><span class="soft">${t`A rule notifies once when its condition begins, and once when it ends.`}</span>
			<button data-writes class="push" onClick=${() => edit({})}>${t`New rule …`}</button></p>
		<${List} url=${url} whole path="${api}/rules" field="rules" every=${refreshMs} columns=${columns} idOf=${(/** @type {Rule} */ rule) => rule.name}
			loaded=${(/** @type {{rules: Rule[]}} */ list) => setRules(list.rules)}
			empty=${t`No rules yet. Choose "New rule" to be notified of errors, slow requests, full queues or offline hosts.`} />
		${edited && html`<${RuleForm} rule=${current} close=${() => edit(null)} />`}${dialog}`;
}

/** @param {Rule} [rule] */
const fieldsOf = (rule) => ({
	name: rule?.name ?? '',
	on: rule?.on ?? 'error_rate',
	target: rule?.target ?? '',
	above: rule ? String(thresholdOf(rule)) : '',
	operation: rule?.operation ?? '',
	window: rule?.window ?? '',
	for: rule?.for ?? '',
	repeat: rule?.repeat ?? '',
	destination: rule?.topic ? 'topic' : rule?.email ? 'email' : 'url',
	url: rule?.url ?? '',
	secret: rule?.secret ?? '',
	topic: rule?.topic ?? '',
	email: rule?.email ?? '',
});

/**
 * requestOf returns the rule that the form shows. It leaves out the fields that the form has put away.
 * @param {import('../ui/edit.js').Edit<Record<string, string>>} edit
 * @param {Rule} [stored]
 */
function requestOf(edit, stored) {
	const {on, above, destination} = edit.value;
	const {target, unit, scale = 1, ofSpans} = conditionOf(on);
	if (on === 'disk' && Number(above) === 0) throw new Error(`${t`The threshold of disk usage must be above 0.`}`); // 0 means the default

	const names = ['for', 'repeat', destination];
	if (destination === 'url') names.push('secret');
	if (target) names.push('target');
	if (ofSpans) names.push('operation', 'window');
	const texts = Object.fromEntries(names.map((name) => [name, submittedText(edit, name)]));
	if (!unit) return {on, ...texts};

	// The form shows a rounded threshold, and saving that would resolve the rule's alerts.
	const isUntouched = on === edit.stored.on && above === edit.stored.above;
	return {on, ...texts, above: isUntouched ? stored?.above : rounded(Number(above) / scale)};
}

/** @param {{rule?: Rule, close: () => void}} props */
function RuleForm({rule, close}) {
	const edit = useEdit({value: /** @type {Record<string, string>} */ (fieldsOf(rule)), revision: rule?.revision});
	const fields = edit.value, input = (/** @type {string} */ field) => inputOf(edit, field);
	const {target, unit, ofSpans} = conditionOf(fields.on), isWebhook = fields.destination === 'url', isEmail = fields.destination === 'email';

	const name = fields.name.trim();
	const submit = () => call('PUT', rulePath(name) + (rule ? `?if_revision=${edit.revision}` : '?new=true'), requestOf(edit, rule));

	return html`<${Form} kind="drawer" title=${rule ? t`Edit the rule ${rule.name}` : t`New rule`} creates=${!rule} edit=${edit} verb=${t`Save`}
			submit=${submit} done=${t`The rule ${name} was saved.`} close=${close}>
		${rule && html`<p>${t`Saving makes you its owner. A change of anything but the signing key and the reminder interval resolves its firing alerts.`}</p>
			<${Managed} list="alerts" item=${rule} explain />`}<div class="fields">
		<${NameField}><input class="mono" required disabled=${Boolean(rule)} ...${input('name')} /><//>
		<${Field} name="on" label=${t`Condition`}><select value=${fields.on} onChange=${input('on').onInput}>
			${Object.entries(conditions()).map(([on, {name}]) => html`<option value=${on}>${name}</option>`)}</select><//>
		${target && html`<${Field} name="target" label=${target} hint=${t`Leave empty to watch each one.`}><input class="mono" ...${input('target')} /><//>`}
		${unit && html`<${Field} name="above" label=${t`Threshold (${unit})`} invalid=${unit === '%' && t`Enter a percentage from 0 to less than 100.`}>
				<input type="number" min="0" step="any" required ...${input('above')} /><//>`}
		${ofSpans && html`<${Field} name="operation" label=${t`Operation`} hint=${t`Leave empty for all requests.`}><input class="mono" ...${input('operation')} /><//>
			<${Field} name="window" label=${t`Evaluation window`}><input class="mono" placeholder="5m" ...${input('window')} /><//>`}
		<${Field} name="for" label=${t`Pending period`} hint=${t`How long the condition must hold before the alert fires.`}>
			<input class="mono" placeholder=${fields.on === 'pipeline_stalled' ? '5m' : '0s'} ...${input('for')} /><//>
		<${Field} name="repeat" label=${t`Reminder interval`} hint=${t`Such as 4h. Leave empty for none.`}><input class="mono" ...${input('repeat')} /><//></div>
		<${Field} label=${t`Notifies`}><select value=${fields.destination} onChange=${input('destination').onInput}>
			<option value="url">${t`Webhook`}</option><option value="topic">${t`Topic`}</option><option value="email">${t`Email`}</option></select><//>
		${isWebhook ? html`<${Field} name="url" label=${t`Webhook URL`}><input class="mono" required ...${input('url')} /><//>
			<${Field} name="secret" label=${t`Signing key`} hint=${t`Optional. A Standard Webhooks key, which begins with whsec_.`}><input class="mono" ...${input('secret')} /><//>`
		: isEmail ? html`<${Field} name="email" label=${t`Recipients`} hint=${t`Comma-separated addresses.`}><input required ...${input('email')} /><//>`
		: html`<${Field} name="topic" label=${t`Topic`}><input class="mono" required ...${input('topic')} /><//>`}<//>`;
}
