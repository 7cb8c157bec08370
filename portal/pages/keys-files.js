// Export and import of keys as a file: {"keys": [{"key": "app/db", "text": "…"}]}, with "value" in base64 for what is no text.
import {html, useState} from '../lib/preact.js';
import {Dialog, Field, Problem} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {Binary, decodeValue} from '../ui/values.js';
import {First, putKey, saveFile} from './keys-actions.js';
import {readJSON} from './keys-json.js';

const mostBytes = 64 << 20;                            // of one file
const mostOperations = 100, largestPart = 512 << 10; // of one transaction; a larger value goes alone

// idOfKey tells keys apart whose names are not UTF-8, and so look alike.
export const idOfKey = (item) => item.key_base64 ? `${item.key} ${item.key_base64}` : item.key;

export const describeExport = ({count}) => many(count, '1 key was exported.', '{} keys were exported.');

// exportKeys saves all keys below a folder, or those chosen, as they are at one revision.
export async function exportKeys(folder, chosen) {
	const keys = [], wanted = chosen && new Set(chosen.map(idOfKey));
	let size = 0, page = '', revision = 0;
	do {
		const next = page && '&page_token=' + encodeURIComponent(page);
		const answer = await call('GET', `/v1/warehouse/kv?limit=1000&prefix=${encodeURIComponent(folder)}${next}`);
		if (answer.filtered && !wanted) throw {detail: t`You may read only some of these keys. Select the keys to export.`};
		for (const item of answer.items) {
			if (wanted && !wanted.has(idOfKey(item))) continue;
			const text = decodeValue(item.value);
			const name = item.key_base64 ? {key_base64: item.key_base64} : {key: item.key};
			keys.push({...name, ...text instanceof Binary ? {value: item.value} : {text}, ...item.lease && {leased: true}});
			size += item.value.length;
		}
		if (size > mostBytes) throw {detail: t`This prefix is too large for one file. Export smaller prefixes.`};
		[page, revision] = [answer.next_page_token, answer.revision];
	} while (page);

	const name = folder.replace(/\/$/, '').replaceAll('/', '-') || 'keys';
	saveFile(name + '.json', JSON.stringify({revision, keys}, null, '\t') + '\n', 'application/json');
	return {count: keys.length};
}

// readFile gives the keys of a file, or throws what is wrong with it.
async function readFile(file) {
	const data = await readJSON(file);
	if (data?.keys?.some?.((k) => k?.key_base64 || k?.flags)) throw {detail: t`The file has binary key names or Consul's flags. Import it with nekoq kv import.`};
	const good = (k) => typeof k?.key === 'string' && k.key && (typeof k.text === 'string' || typeof k.value === 'string');
	if (!Array.isArray(data?.keys) || !data.keys.every(good)) {
		throw {detail: t`The file must have the format of “Export values”: ${'{"keys": [{"key": "app/db", "text": "…"}]}'}.`};
	}

	const names = new Set();
	for (const {key, text, value} of data.keys) {
		if (names.has(key)) throw {detail: t`The key “${key.slice(0, 200)}” appears twice. Remove one.`};
		if (text !== undefined && value !== undefined) throw {detail: t`The key “${key.slice(0, 200)}” has both “text” and “value”. Remove one.`};
		names.add(key);
	}
	return data.keys;
}

// compareKeys finds which keys are there already, as name -> version.
async function compareKeys(keys) {
	const there = new Map();
	for (let i = 0; i < keys.length; i += mostOperations) {
		const then = keys.slice(i, i + mostOperations).map((k) => ({range: {key: k.key, keys_only: true}}));
		const answer = await call('POST', '/v1/warehouse/txn', {then});
		for (const {range} of answer.results) for (const item of range.items) there.set(item.key, item);
	}
	return there;
}

const sizeOf = ({key, text = '', value = ''}) => key.length + text.length + value.length;

// partsOf cuts keys into what one transaction takes.
function partsOf(keys) {
	const parts = [];
	let size = Infinity;
	for (const key of keys) {
		size += sizeOf(key);
		if (size > largestPart || parts.at(-1).length === mostOperations) {
			parts.push([]);
			size = sizeOf(key);
		}
		parts.at(-1).push(key);
	}
	return parts;
}

// writeKeys puts the keys in steps, each all or nothing, over exactly the versions that were seen. Leases stay.
async function writeKeys(keys, there) {
	let written = 0;
	for (const part of partsOf(keys)) {
		await writePart(part, there).catch((error) => {
			const count = many(written, '1 key was written', '{} keys were written');
			throw {...error, detail: t`${error.detail ?? error.message} (${count}.) Select the file again to import the rest.`};
		});
		written += part.length;
	}
}

async function writePart(part, there) {
	if (sizeOf(part[0]) > largestPart) { // too large for a transaction
		const [{key, text, value}] = part;
		await putKey(key, there.get(key) ?? {deleted: true}, text ?? new Binary(value));
	} else if (!await putTogether(part, there)) {
		throw {detail: t`Some of these keys have changed in the meantime.`};
	}
}

const putTogether = (keys, there) => call('POST', '/v1/warehouse/txn', {
	if: keys.map(({key}) => ({key, target: 'mod_revision', number: there.get(key)?.mod_revision ?? 0})),
	then: keys.map(({key, text, value}) => ({put: {key, text, value: text === undefined ? value : undefined, ignore_lease: there.has(key)}})),
}).then((done) => done.succeeded);

export function Import({folder, close}) {
	const [found, find] = useState(null), [replace, setReplace] = useState(false), {busy, error, run} = useAction();
	const read = (e) => e.target.files[0] && run(async () => {
		find(null); // a rejected file must not leave the previous one ready to import
		const keys = await readFile(e.target.files[0]);
		find({keys, there: await compareKeys(keys)});
	});
	const allowSameFile = (e) => { // a browser reports no change if it is chosen again
		e.target.value = '';
		find(null);
	};
	const wanted = found?.keys.filter((k) => replace || !found.there.has(k.key)) ?? [];
	const submit = async (e) => {
		e.preventDefault();
		if (wanted.length && await run(() => writeKeys(wanted, found.there), many(wanted.length, '1 key was imported.', '{} keys were imported.'))) close();
	};
	return html`<${Dialog} kind="box" label=${t`Import values`} close=${close}><form onSubmit=${submit}><h1>${t`Import values`}</h1>
		<${Field} name="file" label=${t`File`} hint=${t`JSON in the format of “Export values”.`}>
			<input type="file" accept=".json,application/json" onClick=${allowSameFile} onChange=${read} /><//>
		${found && html`<${Found} found=${found} wanted=${wanted} folder=${folder} />`}
		${found?.there.size > 0 && html`<label class="row">
			<input type="checkbox" checked=${replace} onChange=${(e) => setReplace(e.target.checked)} />
			${many(found.there.size, 'Overwrite 1 existing key', 'Overwrite {} existing keys')}</label>
			<${First} keys=${[...found.there.keys()].slice(0, 20)} count=${found.there.size} />`}
		${error && html`<${Problem} error=${error} />`}
		<p class="row ends"><button type="button" onClick=${close}>${t`Cancel`}</button>
			<button class="main" disabled=${busy || !wanted.length}>${busy ? t`Working …` : t`Import`}</button></p></form><//>`;
}

// Found says what would be written, before it is.
function Found({found, wanted, folder}) {
	const outside = found.keys.filter((k) => !k.key.startsWith(folder)).length;
	const leased = wanted.filter((k) => k.leased && !found.there.has(k.key)).length;
	return html`<p>${many(wanted.length, '1 key will be written:', '{} keys will be written:')}</p>
		<${First} keys=${wanted.slice(0, 20).map((k) => k.key)} count=${wanted.length} />
		${leased > 0 && html`<div class="note warn">
			${many(leased, '1 key had a lease, and will be permanent.', '{} keys had a lease, and will be permanent.')}</div>`}
		${outside > 0 && html`<div class="note warn">
			${many(outside, '1 key is outside this prefix.', '{} keys are outside this prefix.')}</div>`}`;
}
