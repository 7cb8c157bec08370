// How long keys live: leases and times to live.
import {html} from '../lib/preact.js';
import {useEdit} from '../ui/edit.js';
import {Badge, Field, Form} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {ago, t} from '../ui/text.js';
import {decodeValue} from '../ui/values.js';
import {putKey} from './keys-actions.js';

const seconds = {h: 3600, m: 60, s: 1, ms: 1e-3, µs: 1e-6, ns: 1e-9};

// secondsOf reads a duration of the server, such as 1m30s.
export const secondsOf = (text) => [...text.matchAll(/([\d.]+)(h|ms|µs|ns|m|s)/g)]
	.reduce((sum, [, n, unit]) => sum + n * seconds[unit], 0);

export const endOf = (lease) => ago(Date.now() + 1000 * secondsOf(lease.remaining));

// LeaseEnd says when a key goes with its lease.
export function LeaseEnd({id}) {
	const lease = useGet('/v1/warehouse/leases/' + id, {every: 10_000});
	return html`<${Badge} is="warn"><span title=${t`Lease ${id}`}>
		${lease.data ? t`expires ${endOf(lease.data)} unless renewed` : t`expires with lease ${id}`}</span><//>`;
}

// Lifetime puts the present value with another end.
export function Lifetime({name, now, close}) {
	const edit = useEdit({value: {kind: now.lease ? 'lease' : 'ever', ttl: '1h', lease: now.lease ?? ''}, revision: now.lease ?? ''});
	const {kind, ttl, lease} = edit.value;
	const life = {ever: '', ttl: '&ttl=' + encodeURIComponent(ttl), lease: '&lease=' + encodeURIComponent(lease)};
	const done = {ever: t`The key does not expire.`, ttl: t`The key expires in ${ttl}.`, lease: t`The key expires with lease ${lease}.`};
	const put = () => putKey(name, now, decodeValue(now.value), life[kind]);

	const option = (value, text) => html`<label class="row">
		<input type="radio" name="life" checked=${kind === value} onChange=${() => edit.set({kind: value})} />${text}</label>`;
	const input = (field, pattern) => html`<input required pattern=${pattern} value=${edit.value[field]} onInput=${(e) => edit.set({[field]: e.target.value})} />`;
	return html`<${Form} title=${t`Key expiry`} verb=${t`Save`} done=${done[kind]} edit=${edit} ready=${!now.deleted} close=${close} submit=${put}>
		<p class="mono soft name">${name}</p>${now.deleted && html`<div class="note warn" role="alert">${t`This key no longer exists.`}</div>`}
		<div class="choices life">${option('ever', t`Never expire`)}${option('ttl', t`Expire after a TTL`)}
			${kind === 'ttl' && html`<${Field} name="ttl" label=${t`TTL`} hint=${t`For example, 30s or 2h. Minimum 1s.`}>${input('ttl', '.*[1-9].*')}<//>`}
			${option('lease', t`Attach to a lease`)}
			${kind === 'lease' && html`<${Field} name="lease" label=${t`Lease`} hint=${t`The ID of an existing lease.`}>${input('lease', '[1-9][0-9]*')}<//>`}
		</div><//>`;
}
