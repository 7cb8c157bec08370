// Locks and elections, with their holders.
import {html, useState} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {List} from '../ui/list.js';
import {useMay} from '../ui/login.js';
import {Confirm, When} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {t} from '../ui/text.js';

// Claims lists locks, or elections: they differ in their words alone.
export function Claims({url, kind}) {
	const [ended, end] = useState(null), say = kind === 'locks' ? lockWords() : electionWords();
	const mayEnd = useMay('changes', kind === 'locks' ? 'lock' : 'election');
	const columns = [
		{name: 'name', head: t`Name`, value: (c) => c.name, cell: (c) => html`<span class="mono">${c.name}</span>`},
		{name: 'holder', head: say.holder, value: (c) => c.holder},
		{name: 'since', head: t`Since`, value: (c) => c.since, cell: (c) => html`<${When} at=${c.since} />`},
		{name: 'waiting', head: t`Waiters`, value: (c) => c.waiting.join(', ')},
		{name: 'token', head: t`Fencing token`, value: (c) => c.token, cell: (c) => c.token, num: true},
		{name: 'end', head: '', cell: (c) => mayEnd && html`<button data-writes class="bare danger" onClick=${() => end(c)}>${say.end} …</button>`},
	];
	const release = () => call('DELETE', `/v1/warehouse/${kind}/${segmentOf(ended.name)}?lease=${ended.lease}&token=${ended.token}`);

	return html`<h1>${say.title}</h1><p class="soft">${say.about}</p>
		<${List} key=${kind} url=${url} path=${`/v1/warehouse/${kind}?stale=true`} field="claims" name=${kind} of=${kind}
			columns=${columns} idOf=${(c) => c.name} empty=${say.empty} />
		${ended && html`<${Confirm} danger title=${t`Force ${ended.holder} to release ${ended.name}?`} verb=${say.end}
			action=${release} done=${t`${ended.holder} no longer holds ${ended.name}.`} close=${() => end(null)}>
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
