// How long keys live: leases and times to live.
import {html, useState} from '../lib/preact.js';
import {Badge, Confirm, Field} from '../ui/parts.js';
import {bytesOf, useGet} from '../ui/server.js';
import {ago, t} from '../ui/text.js';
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

// Lifetime puts the same value with another end.
export function Lifetime({name, now, close}) {
	const [kind, choose] = useState(now.lease ? 'lease' : 'ever');
	const [ttl, setTTL] = useState('1h'), [lease, setLease] = useState(now.lease ?? '');
	const life = {ever: '', ttl: '&ttl=' + encodeURIComponent(ttl), lease: '&lease=' + encodeURIComponent(lease)};
	const put = () => putKey(name, now, new Blob([bytesOf(now.value)]), life[kind]);

	const option = (value, text) => html`<label class="row">
		<input type="radio" name="life" checked=${kind === value} onChange=${() => choose(value)} />${text}</label>`;
	const input = (value, set) => html`<input value=${value} onInput=${(e) => set(e.target.value)} />`;
	return html`<${Confirm} title=${t`Key expiry`} verb=${t`Save`} close=${close} action=${put}>
		<div class="choices life">${option('ever', t`Never expire`)}${option('ttl', t`Expire after a TTL`)}
			${kind === 'ttl' && html`<${Field} name="ttl" label=${t`TTL`} hint=${t`For example, 30s or 2h. Minimum 1s.`}>${input(ttl, setTTL)}<//>`}
			${option('lease', t`Attach to a lease`)}
			${kind === 'lease' && html`<${Field} name="lease" label=${t`Lease`} hint=${t`The ID of an existing lease.`}>${input(lease, setLease)}<//>`}
		</div><//>`;
}
