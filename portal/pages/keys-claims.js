// What stands beside the keys: locks and elections with their holders, leases, quotas.
import {html, useState} from '../lib/preact.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Dialog, Field, Problem, Table, When} from '../ui/parts.js';
import {call, useAction, useGet} from '../ui/server.js';
import {bytes, many, num, t} from '../ui/text.js';
import {First} from './keys-actions.js';
import {endOf, secondsOf} from './keys-lease.js';

// Claims lists locks, or elections: they differ in their words alone.
export function Claims({url, kind}) {
	const [ended, end] = useState(null), say = kind === 'locks' ? lockWords() : electionWords();
	const columns = [
		{name: 'name', head: t`Name`, value: (c) => c.name, cell: (c) => html`<span class="mono">${c.name}</span>`},
		{name: 'holder', head: say.holder, value: (c) => c.holder},
		{name: 'since', head: t`Since`, value: (c) => c.since, cell: (c) => html`<${When} at=${c.since} />`},
		{name: 'waiting', head: t`Waiters`, value: (c) => c.waiting.join(', ')},
		{name: 'token', head: t`Fencing token`, value: (c) => c.token, cell: (c) => c.token, num: true},
		{name: 'end', head: '', cell: (c) => html`<button data-writes class="bare danger" onClick=${() => end(c)}>${say.end} …</button>`},
	];
	const release = () => call('DELETE', `/v1/warehouse/${kind}/${encodeURIComponent(ended.name)}?lease=${ended.lease}&token=${ended.token}`);

	return html`<h1>${say.title}</h1><p class="soft">${say.about}</p>
		<${List} key=${kind} url=${url} path=${`/v1/warehouse/${kind}?stale=true`} field="claims" name=${kind} of=${kind}
			columns=${columns} idOf=${(c) => c.name} empty=${say.empty} />
		${ended && html`<${Confirm} danger title=${t`Force ${ended.holder} to release ${ended.name}?`} verb=${say.end}
			action=${release} close=${() => end(null)}>
			<p>${t`The holder may still be working and is not notified. Writes with its fencing token will be rejected.`}
				${ended.waiting.length > 0 && ' ' + t`${ended.waiting[0]} is next.`}</p><//>`}`;
}

const lockWords = () => ({
	title: t`Locks`, holder: t`Holder`, end: t`Release`,
	about: t`A lock is released when its holder's lease expires.`,
	empty: t`No locks are held. Acquire one with ${html`<code>nekoq lock NAME</code>`} or the Go client.`,
});

const electionWords = () => ({
	title: t`Elections`, holder: t`Leader`, end: t`Force resignation`,
	about: t`The next candidate takes over when the leader resigns or its lease expires.`,
	empty: t`No elections. Campaign with ${html`<code>nekoq elect NAME VALUE</code>`} or the Go client.`,
});

const claimsOf = (lease) => [...lease.locks ?? [], ...lease.elections ?? []].join(', ');
const withoutZeros = (duration) => duration.replace(/(?<=[hm])0[ms]/g, ''); // 1h0m0s is 1h

export function Leases({url}) {
	const [ended, end] = useState(null);
	const columns = [
		{name: 'id', head: t`Lease`, value: (l) => l.id, cell: (l) => html`<span class="mono">${l.id}</span>`},
		{name: 'ttl', head: t`TTL`, value: (l) => withoutZeros(l.ttl)},
		{name: 'end', head: t`Expires`, value: (l) => secondsOf(l.remaining), cell: (l) => endOf(l)},
		{name: 'keys', head: t`Keys`, value: (l) => l.key_count, num: true},
		{name: 'holds', head: t`Locks and elections`, value: claimsOf},
		{name: 'revoke', head: '', cell: (l) => html`<button data-writes class="bare danger" onClick=${() => end(l)}>${t`Revoke …`}</button>`},
	];
	return html`<h1>${t`Leases`}</h1>
		<p class="soft">${t`Keys, locks and elections can be attached to a lease. They are removed when it expires.`}
			${' '}${t`The implicit leases of keys with a TTL are not listed.`}</p>
		<${List} key=${ended === null} url=${url} path="/v1/warehouse/leases?stale=true&detail=true" field="details" name="leases" every=${5000}
			columns=${columns} idOf=${(l) => l.id} empty=${t`No leases.`} />
		${ended && html`<${EndLease} lease=${ended} close=${() => end(null)} />`}`;
}

const EndLease = ({lease, close}) => html`<${Confirm} danger title=${t`Revoke this lease?`} verb=${t`Revoke`} close=${close}
	action=${() => call('DELETE', '/v1/warehouse/leases/' + lease.id)}>
	<p>${lease.key_count > 0 ? many(lease.key_count, '1 attached key will be deleted:', '{} attached keys will be deleted:') : t`No keys are attached to it.`}
		${claimsOf(lease) && ' ' + t`These will be released: ${claimsOf(lease)}.`}</p><${First} keys=${lease.keys} count=${lease.key_count} /><//>`;

const shareOf = (used, most, format = num) => most ? t`${format(used)} of ${format(most)}` : format(used);

export function Quotas() {
	const quotas = useGet('/v1/warehouse/quotas', {of: 'keys:', every: 5000}), [edited, edit] = useState(null);
	const columns = [
		[t`Prefix`, (q) => html`<span class="mono">${q.prefix || t`all keys`}</span> <${Managed} list="quotas" item=${q} />`],
		[t`Keys`, (q) => shareOf(q.keys, q.max_keys), 'num'],
		[t`Size`, (q) => shareOf(q.bytes, q.max_bytes, bytes), 'num'],
		[t`History`, (q) => bytes(q.history_bytes), 'num'],
		[t`Watches on this node`, (q) => shareOf(q.watches, q.max_watches), 'num'],
		[t`Maximum writes per second`, (q) => q.write_rate ? num(q.write_rate) : '–', 'num'],
	];
	return html`<h1>${t`Quotas`}</h1><${Space} />
		<p class="row actions"><button data-writes onClick=${() => edit({prefix: '', isNew: true})}>${t`New quota …`}</button></p>
		<${Answer} of=${quotas} none=${(q) => !q.quotas.length}
			empty=${t`No quotas. A quota limits the keys, bytes, watches or write rate under a prefix.`}>
			${(q) => html`<${Table} label=${t`Quotas`} rows=${q.quotas} open=${edit} columns=${columns} />`}<//>
		${edited && html`<${Quota} quota=${edited} all=${quotas.data?.quotas ?? []} close=${() => { edit(null); quotas.reload(); }} />`}`;
}

function Space() {
	const space = useGet('/v1/warehouse/space', {of: 'keys:'});
	return html`<${Answer} of=${space}>${(s) => html`
		<p class="soft">${t`The store uses ${bytes(s.used_bytes)} of ${bytes(s.limit_bytes)}.`}</p>
		${s.alarms.length > 0 && html`<div class="note bad">
			${s.alarms.includes('no_space') ? t`The store is full. Delete keys, compact the history or raise the limit.`
				: t`The store is nearly full. Delete keys, compact the history or raise the limit.`}</div>`}`}<//>`;
}

// Quota changes the limits of a prefix. Without any of them it is removed.
function Quota({quota, all, close}) {
	const [now, set] = useState(quota), {busy, error, run} = useAction();
	const change = (name) => (e) => set({...now, [name]: name === 'prefix' ? e.target.value : Number(e.target.value) || 0});
	const put = async (limits) => {
		const seen = quota.isNew ? undefined : [quota.max_bytes, quota.max_keys, quota.max_watches, quota.write_rate].map((n) => n ?? 0);
		if (await run(() => call('PUT', '/v1/warehouse/quotas' + (quota.isNew ? '?new=true' : ''), {prefix: now.prefix, ...limits, if_limits: seen}))) close();
	};
	const submit = (e) => {
		e.preventDefault();
		put({max_keys: now.max_keys, max_bytes: now.max_bytes, max_watches: now.max_watches, write_rate: now.write_rate});
	};

	const isTaken = quota.isNew && all.some((q) => q.prefix === now.prefix);
	const limit = (name, label, hint) => html`<${Field} name=${name} label=${label} hint=${hint}>
		<input type="number" min="0" value=${now[name] || ''} placeholder="–" onInput=${change(name)} /><//>`;
	return html`<${Dialog} kind="box" label=${t`Quota`} close=${close}><form onSubmit=${submit}><h1>${t`Quota`}</h1>
		${!quota.isNew && html`<${Managed} list="quotas" item=${quota} explain />`}
		<${Field} name="prefix" label=${t`Prefix`} hint=${t`For example, tenant-a/. Leave empty for all keys.`}>
			<input class="mono" value=${now.prefix} disabled=${!quota.isNew} onInput=${change('prefix')} /><//>
		<div class="fields">${limit('max_keys', t`Maximum keys`)}${limit('max_bytes', t`Maximum bytes`, now.max_bytes > 1023 && bytes(now.max_bytes))}
			${limit('max_watches', t`Maximum watches`)}${limit('write_rate', t`Writes per second`)}</div>
		${isTaken && html`<div class="note warn">${t`This prefix already has a quota. Open it from the list.`}</div>`}
		${error && html`<${Problem} error=${error} />`}
		<p class="row ends">
			${!quota.isNew && html`<button data-writes type="button" class="danger" disabled=${busy} onClick=${() => put({})}>${t`Remove`}</button>`}
			<button type="button" class="push" onClick=${close}>${t`Cancel`}</button><button data-writes class="main" disabled=${busy || isTaken}>${t`Save`}</button></p>
	</form><//>`;
}
