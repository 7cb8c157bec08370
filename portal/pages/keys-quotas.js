// @ts-check
// Quotas: the limits of key prefixes.
import {html, useState} from '../lib/preact.js';
import {useEdit} from '../ui/edit.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Field, Form, NameField, Table} from '../ui/parts.js';
import {useAllowed} from '../ui/rights.js';
import {call, useGet} from '../ui/server.js';
import {bytes, num, t} from '../ui/text.js';

/** @typedef {'max_bytes' | 'max_keys' | 'max_watches' | 'write_rate'} Limit */
/** @typedef {Partial<Record<Limit, number>> & {prefix: string}} Quota */
/** @typedef {Quota & {keys: number, bytes: number, watches: number, history_bytes: number}} QuotaUse */
/** @typedef {Record<Limit, string>} LimitTexts */

const path = '/v1/warehouse/quotas';

/** @type {Limit[]} In the order of if_limits. */
const limitNames = ['max_bytes', 'max_keys', 'max_watches', 'write_rate'];

/** @param {Quota} quota */
const conditionOf = (quota) => limitNames.map((name) => quota[name] ?? 0);

/** @param {Quota} quota */
const textsOf = (quota) => /** @type {LimitTexts} */ (Object.fromEntries(limitNames.map((name) => [name, String(quota[name] ?? '')])));

/** @param {LimitTexts} texts */
const numbersOf = (texts) => Object.fromEntries(limitNames.map((name) => [name, Number(texts[name])]));

/** @param {LimitTexts} texts */
const hasLimit = (texts) => Object.values(texts).some(Boolean);

/** @param {string} prefix */
const nameOf = (prefix) => prefix || t`all keys`;

/** @type {(used: number, most?: number, format?: (n: number) => string) => unknown} */
const shareOf = (used, most, format = num) => most ? t`${format(used)} of ${format(most)}` : format(used);

export function Quotas() {
	const response = useGet(path, {of: 'keys:', every: 5000});
	const quotas = /** @type {{quotas: QuotaUse[]} | null} */ (response.data)?.quotas ?? [];
	const mayChange = useAllowed('admin', 'key/', true);
	const [isCreating, setCreating] = useState(false);
	const [edited, setEdited] = useState(/** @type {Quota | null} */ (null));
	const [removed, setRemoved] = useState(/** @type {Quota | null} */ (null));

	/** @param {Quota} quota */
	const buttons = (quota) => mayChange && html`
		<button data-writes class="bare" onClick=${() => setEdited(quota)}>${t`Edit …`}</button>
		<button data-writes class="bare danger" onClick=${() => setRemoved(quota)}>${t`Remove …`}</button>`;

	/** @type {[head: unknown, cell: (quota: QuotaUse) => unknown, kind?: string][]} */
	const columns = [
		[t`Prefix`, (q) => html`<span class="mono">${nameOf(q.prefix)}</span> <${Managed} list="quotas" item=${q} />`],
		[t`Keys`, (q) => shareOf(q.keys, q.max_keys), 'num'],
		[t`Size`, (q) => shareOf(q.bytes, q.max_bytes, bytes), 'num'],
		[t`History`, (q) => bytes(q.history_bytes), 'num'],
		[t`Watches on this node`, (q) => shareOf(q.watches, q.max_watches), 'num'],
		[t`Maximum writes per second`, (q) => q.write_rate ? num(q.write_rate) : '–', 'num'],
		['', buttons, 'num'],
	];

	// A quota that somebody has removed meanwhile has no limits.
	const current = edited && (quotas.find((q) => q.prefix === edited.prefix) ?? {prefix: edited.prefix});
	return html`<h1>${t`Quotas`}</h1><${Space} />
		${mayChange && html`<p class="row actions"><button data-writes onClick=${() => setCreating(true)}>${t`New quota …`}</button></p>`}
		<${Answer} of=${response} none=${() => quotas.length === 0}
			empty=${t`No quotas. A quota limits the keys, bytes, watches or write rate under a prefix.`}>
			${() => html`<${Table} label=${t`Quotas`} rows=${quotas} columns=${columns} />`}<//>
		${isCreating && html`<${NewQuota} close=${() => setCreating(false)} />`}
		${current && html`<${EditQuota} quota=${current} close=${() => setEdited(null)} />`}
		${removed && html`<${RemoveQuota} quota=${removed} close=${() => setRemoved(null)} />`}`;
}

function Space() {
	const space = useGet('/v1/warehouse/space', {of: 'keys:'});

	/** @param {{used_bytes: number, limit_bytes: number, alarms: string[]}} s */
	const show = (s) => html`<p class="soft">${t`The store uses ${bytes(s.used_bytes)} of ${bytes(s.limit_bytes)}.`}</p>
		${s.alarms.length > 0 && html`<div class="note bad">
			${s.alarms.includes('no_space') ? t`The store is full. Delete keys, compact the history or raise the limit.`
				: t`The store is nearly full. Delete keys, compact the history or raise the limit.`}</div>`}`;
	return html`<${Answer} of=${space}>${show}<//>`;
}

/** @param {{close: () => void}} props */
function NewQuota({close}) {
	const [prefix, setPrefix] = useState('');
	const [texts, setTexts] = useState(textsOf({prefix}));
	const create = () => call('PUT', path + '?new=true', {prefix, ...numbersOf(texts)});

	return html`<${Form} creates title=${t`Quota`} verb=${t`Save`} ready=${hasLimit(texts)} submit=${create}
		done=${t`The quota for ${nameOf(prefix)} was saved.`} close=${close}>
		<${NameField} name="prefix" label=${t`Prefix`} hint=${t`For example, tenant-a/. Leave empty for all keys.`}
			taken=${t`This prefix already has a quota. Open it from the list.`}>
			<input class="mono" value=${prefix} onInput=${(/** @type {{target: HTMLInputElement}} */ e) => setPrefix(e.target.value)} /><//>
		<${Limits} texts=${texts} set=${(/** @type {Partial<LimitTexts>} */ changed) => setTexts({...texts, ...changed})} /><//>`;
}

/** @param {{quota: Quota, close: () => void}} props */
function EditQuota({quota, close}) {
	const edit = useEdit({value: textsOf(quota), revision: conditionOf(quota)});
	const save = () => call('PUT', path, {prefix: quota.prefix, ...numbersOf(edit.value), if_limits: edit.revision});

	return html`<${Form} title=${t`Quota`} verb=${t`Save`} edit=${edit} ready=${hasLimit(edit.value)} submit=${save}
		done=${t`The quota for ${nameOf(quota.prefix)} was saved.`} close=${close}>
		<p class="mono soft name">${nameOf(quota.prefix)}</p><${Managed} list="quotas" item=${quota} explain />
		<${Limits} texts=${edit.value} set=${edit.set} /><//>`;
}

/**
 * Limits rejects 0, which the server takes for no limit, and numbers that JavaScript would round.
 * @param {{texts: LimitTexts, set: (changed: Partial<LimitTexts>) => void}} props
 */
function Limits({texts, set}) {
	/** @type {(name: Limit, label: unknown, hint?: unknown) => unknown} */
	const field = (name, label, hint) => html`<${Field} name=${name} label=${label} hint=${hint}>
		<input type="number" min="1" max=${Number.MAX_SAFE_INTEGER} value=${texts[name]} placeholder="–"
			onInput=${(/** @type {{target: HTMLInputElement}} */ e) => set({[name]: e.target.value})} /><//>`;
	const size = Number(texts.max_bytes);

	return html`<div class="fields">${field('max_keys', t`Maximum keys`)}${field('max_bytes', t`Maximum bytes`, size > 1023 && bytes(size))}
		${field('max_watches', t`Maximum watches`)}${field('write_rate', t`Writes per second`)}</div>
		<p class="soft">${t`Set at least one limit. An empty field means no limit.`}</p>`;
}

/** @param {{quota: Quota, close: () => void}} props */
function RemoveQuota({quota, close}) {
	const name = nameOf(quota.prefix);
	const remove = () => call('PUT', path, {prefix: quota.prefix, if_limits: conditionOf(quota)});

	return html`<${Confirm} danger title=${t`Remove the quota for ${name}?`} verb=${t`Remove`} action=${remove}
		done=${t`The quota for ${name} was removed.`} close=${close}>
		<p>${t`Its limits no longer apply. No key is deleted.`}</p><${Managed} list="quotas" item=${quota} explain /><//>`;
}
