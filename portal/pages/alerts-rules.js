// @ts-check
// Alert rules: list, create, edit, test and delete.
import {html, useState} from '../lib/preact.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Confirm, Field, Form, NameField, Owner, Problem} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {t} from '../ui/text.js';
import {refreshMs, useFields} from './hosts-parts.js';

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
/** @param {Rule} rule */
const thresholdOf = (rule) => Number(((rule.above ?? 0) * (conditionOf(rule.on).scale ?? 1)).toPrecision(12));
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
	const [dialog, setDialog] = useState(/** @type {unknown} */ (null)), [changes, setChanges] = useState(0);
	const [tested, setTested] = useState(''), test = useAction();
	const close = () => setDialog(null), changed = () => setChanges((n) => n + 1);

	/** @type {(rule?: Rule) => void} */
	const edit = (rule) => setDialog(html`<${RuleForm} rule=${rule} saved=${changed} close=${close} />`);
	const sendTest = async (/** @type {Rule} */ {name}) => {
		setTested('');
		if (await test.run(() => call('POST', `${rulePath(name)}/test`))) setTested(name);
	};
	const confirmDelete = (/** @type {Rule} */ {name}) => setDialog(html`<${Confirm} danger title=${t`Delete the rule ${name}?`} verb=${t`Delete`}
		action=${() => call('DELETE', rulePath(name)).then(changed)} close=${close}><p>${t`Its condition will no longer be watched.`}</p><//>`);

	/** @type {ListColumn<Rule>[]} */
	const columns = [
		{name: 'name', head: t`Rule`, value: (rule) => rule.name, cell: (rule) => html`<span class="mono one-line">${rule.name}</span><${Managed} list="alerts" item=${rule} />`},
		{name: 'condition', head: t`Condition`, value: describe},
		monoColumn('target', t`Watched item`, (rule) => [rule.target ?? t`(each)`, rule.operation].filter(Boolean).join(' ')),
		monoColumn('notifies', t`Notifies`, (rule) => rule.url ?? rule.topic ?? rule.email ?? ''),
		{name: 'owner', head: t`Owner`, value: (rule) => rule.owner ?? '', cell: (rule) => html`<${Owner} of=${rule} />`},
		{name: 'actions', head: html`<span class="hidden">${t`Actions`}</span>`, cell: (rule) => html`<span class="acts" data-writes>
			<button class="bare" disabled=${test.busy} onClick=${() => sendTest(rule)}>${t`Send test`}</button>
			<button class="bare" onClick=${() => edit(rule)}>${t`Edit …`}</button>
			<button class="bare danger" onClick=${() => confirmDelete(rule)}>${t`Delete …`}</button></span>`},
	];

	return html`<p class="row"><span class="soft">${t`A rule notifies once when its condition begins, and once when it ends.`}</span>
			<button data-writes class="push" onClick=${() => edit()}>${t`New rule …`}</button></p>
		${test.error && html`<${Problem} error=${test.error} />`}
		${tested && html`<p class="note" role="status">${t`The test notification of ${tested} was sent.`}</p>`}
		<${List} key=${changes} url=${url} whole path="${api}/rules" field="rules" every=${refreshMs} columns=${columns} idOf=${(/** @type {Rule} */ rule) => rule.name}
			empty=${t`No rules yet. Choose "New rule" to be notified of errors, slow requests, full queues or offline hosts.`} />
		${dialog}`;
}

/** @param {{rule?: Rule, saved: () => void, close: () => void}} props */
function RuleForm({rule, saved, close}) {
	const {fields, input} = useFields({
		name: '', on: 'error_rate', target: '', operation: '', window: '', for: '', url: '', secret: '', topic: '', email: '', repeat: '',
		...rule, revision: String(rule?.revision), above: rule ? String(thresholdOf(rule)) : '', destination: rule?.topic ? 'topic' : rule?.email ? 'email' : 'url',
	});
	const {target, unit, scale = 1, ofSpans} = conditionOf(fields.on), isWebhook = fields.destination === 'url', isEmail = fields.destination === 'email';

	const submit = async () => {
		const name = fields.name.trim(), text = (/** @type {Exclude<keyof Rule, 'owner' | 'blocked' | 'revision'>} */ field) => fields[field].trim() || undefined;
		await call('PUT', rulePath(name) + (rule ? `?if_revision=${fields.revision}` : '?new=true'), {
			on: fields.on, target: target ? text('target') : undefined, for: text('for'), repeat: text('repeat'),
			...isWebhook ? {url: text('url'), secret: text('secret')} : isEmail ? {email: text('email')} : {topic: text('topic')},
			...Boolean(unit) && {above: Number(fields.above) / scale}, ...ofSpans && {operation: text('operation'), window: text('window')},
		});
		saved();
	};

	return html`<${Form} kind="drawer" title=${rule ? t`Edit the rule ${rule.name}` : t`New rule`} creates=${!rule} verb=${t`Save`} submit=${submit} close=${close}>
		${rule && html`<${Managed} list="alerts" item=${rule} explain />`}<div class="fields">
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
		${isWebhook ? html`<${Field} name="url" label=${t`Webhook URL`}><input class="mono" type="url" required ...${input('url')} /><//>
			<${Field} name="secret" label=${t`Signing key`} hint=${t`Optional. A Standard Webhooks key, which begins with whsec_.`}><input class="mono" ...${input('secret')} /><//>`
		: isEmail ? html`<${Field} name="email" label=${t`Recipients`} hint=${t`Comma-separated addresses.`}><input required ...${input('email')} /><//>`
		: html`<${Field} name="topic" label=${t`Topic`}><input class="mono" required ...${input('topic')} /><//>`}<//>`;
}
