// Tokens: what programs show in place of a password.
import {html, useState} from '../lib/preact.js';
import {callEach, Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {Badge, Confirm, Dialog, Field, Problem, When} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {many, moment, t} from '../ui/text.js';
import {CreatedChoice} from './access-created.js';
import {RuleMeanings} from './access-rules.js';

export function Tokens({url}) {
	const [asked, ask] = useState(false), [doomed, doom] = useState(null);
	const columns = [
		{name: 'name', head: t`Name`, value: (k) => k.name ?? ''},
		{name: 'user', head: t`User`, value: (k) => k.user, cell: (k) => html`<span class="mono">${k.user}</span>`},
		{name: 'rules', head: t`Permissions`, value: (k) => (k.rules ?? []).join(' '), cell: (k) => k.rules?.length ? html`<pre class="plain">${k.rules.join('\n')}</pre>` : t`same as the user`},
		{name: 'expires', head: t`Expires`, value: (k) => k.expires ?? '', cell: (k) => k.expires ? html`<${When} at=${k.expires} />
			${Date.parse(k.expires) < Date.now() && html` <${Badge} is="warn">${t`expired`}<//>`}` : t`never`},
		{name: 'created', head: t`Created`, value: (k) => k.created, cell: (k) => html`<${When} at=${k.created} />`},
		{name: 'id', head: t`ID`, value: (k) => k.id, cell: (k) => html`<span class="mono">${k.id}</span>`},
	];
	const [choice, choose] = useState(''), [left, leave] = useState([]);
	const confirm = (rows, done) => {
		choose('');
		// Newest first, so that a token does not fail because of another selected one that it has created.
		doom({rows, done, pending: [...rows].sort((a, b) => Date.parse(b.created) - Date.parse(a.created))});
	};
	const revoke = async () => {
		const created = [];
		while (doomed.pending.length > 0) { // after a failure, the next attempt goes on from there
			const {id} = doomed.pending[0], revocation = await call('POST', `/v1/auth/tokens/${id}/revoke`, choice ? {[choice]: true} : {}).catch((error) => {
				if (error.status === 404) doomed.pending.shift(); // somebody else has revoked it
				throw {...error, detail: t`Token ${id}: ${error.detail}` + '\n' + many(doomed.pending.length, '1 selected token is still valid.', '{} selected tokens are still valid.')};
			});
			created.push(...revocation.created);
			doomed.pending.shift();
		}
		leave(choice === 'cascade' ? [] : created.filter((c) => !doomed.rows.some((row) => row.id === c.id)));
		doomed.done();
	};
	return html`<p class="row"><span class="soft">${t`An API token has its user's permissions or a subset of them, and can be revoked individually.`}</span>
			<button class="push" onClick=${() => ask(true)}>${t`New token …`}</button></p>
		${left.length > 0 && html`<p class="note warn" role="status">${t`These credentials were created with a revoked token, and are still valid: ${left.map((c) => `${c.id} (${c.user})`).join(', ')}`}</p>`}
		<${List} listsOwn url=${url} path="/v1/auth/tokens" whole field="tokens" columns=${columns} idOf=${(k) => k.id} empty=${t`No API tokens yet.`}
			actions=${[{name: t`Revoke …`, danger: true, run: confirm}]} />
		${asked && html`<${NewToken} close=${() => ask(false)} />`}
		${doomed && html`<${Confirm} danger title=${many(doomed.rows.length, 'Revoke 1 token?', 'Revoke {} tokens?')} verb=${t`Revoke`}
			done=${many(doomed.rows.length, '1 token was revoked.', '{} tokens were revoked.')} action=${revoke} close=${() => doom(null)}>
			<${Names} names=${doomed.rows.map((k) => `${k.name || k.id} (${k.user})`)} />
			<p>${t`Requests with a revoked token are rejected on all protocols.`} ${t`Work that was applied with it is blocked until it is applied again.`}</p>
			<${CreatedChoice} value=${choice} set=${choose} /><//>`}`;
}

// Sessions are the log-ins of people.
export function Sessions({url}) {
	const [doomed, doom] = useState(null);
	const columns = [
		{name: 'user', head: t`User`, value: (s) => s.user, cell: (s) => html`<span class="mono">${s.user}</span>${s.own && html` <${Badge}>${t`this browser`}<//>`}`},
		{name: 'how', head: t`Login method`, value: (s) => s.how}, {name: 'from', head: t`Client address`, value: (s) => s.address ?? '', cell: (s) => html`<span class="mono">${s.address}</span>`},
		{name: 'created', head: t`Logged in`, value: (s) => s.created, cell: (s) => html`<${When} at=${s.created} />`},
		{name: 'until', head: t`Expires`, value: (s) => s.until, cell: (s) => html`<${When} at=${s.until} />`},
	];
	const nameOf = (s) => `${s.user}, ${s.own ? t`this browser` : s.address ?? s.how}, ${moment(s.created)}`;
	const end = () => callEach(doomed.rows, nameOf, (row) => call('DELETE', '/v1/auth/sessions/' + row.id)).then(doomed.done);
	return html`<${List} listsOwn url=${url} path="/v1/auth/sessions" field="sessions" columns=${columns} idOf=${(s) => s.id} empty=${t`No active sessions.`}
			actions=${[{name: t`Revoke …`, danger: true, run: (rows, done) => doom({rows, done})}]} />
		${doomed && html`<${Confirm} danger title=${many(doomed.rows.length, 'Revoke 1 session?', 'Revoke {} sessions?')} verb=${t`Revoke`}
			done=${many(doomed.rows.length, '1 session was revoked.', '{} sessions were revoked.')} action=${end} close=${() => doom(null)}>
			<${Names} names=${doomed.rows.map(nameOf)} /><p>${t`The user must log in again.`}</p><//>`}`;
}

// NewToken shows the token once, since the server keeps nothing that could show it again.
function NewToken({close}) {
	const [token, set] = useState({name: '', user: '', ttl: '', rules: ''}), [made, keep] = useState(null), {busy, error, run} = useAction();
	const rules = token.rules.split('\n').map((line) => line.trim()).filter(Boolean);
	const submit = async (e) => {
		e.preventDefault();
		const answer = await run(() => call('POST', '/v1/auth/tokens', {name: token.name, ...(rules.length && {rules}), ...(token.user && {user: token.user}), ...(token.ttl && {ttl: token.ttl})}));
		if (answer) keep(answer);
	};
	const field = (name, label, hint) => html`<${Field} name=${name} label=${label} hint=${hint}>
		<input class="mono" value=${token[name]} spellcheck="false" onInput=${(e) => set({...token, [name]: e.target.value})} /><//>`;

	if (made) return html`<${Dialog} stays kind="box" label=${t`New token`} close=${close}><h1>${t`Copy the token now`}</h1>
		<p>${t`It will not be shown again.`}</p><pre class="diff">${made.token}</pre>
		${made.expires && html`<p>${t`Expires`} <${When} at=${made.expires} /></p>`}
		${made.warnings?.map((warning) => html`<p class="note warn">${warning}</p>`)}
		<p class="row ends"><button class="main" autofocus onClick=${close}>${t`Done`}</button></p><//>`;
	return html`<${Dialog} kind="box" label=${t`New token`} close=${close}><form onSubmit=${submit}><h1>${t`New token`}</h1>
		${field('name', t`Name`, t`What the token is for, such as backup or ci.`)}
		${field('user', t`User`, t`The user whose permissions the token has. Leave empty for yourself.`)}
		${field('ttl', t`Expires after`, t`For example, 720h. Leave empty for no expiry, or 30 days for a single sign-on user.`)}
		<${Field} name="rules" label=${t`Permissions`} hint=${t`One rule per line. Leave empty for all of the user's permissions.`}>
			<textarea class="mono" rows="3" spellcheck="false" value=${token.rules} onInput=${(e) => set({...token, rules: e.target.value})}></textarea><//>
		<${RuleMeanings} rules=${rules} />
		${error && html`<${Problem} error=${error} />`}
		<p class="row ends"><button type="button" onClick=${close}>${t`Cancel`}</button><button class="main" disabled=${busy}>${t`Create`}</button></p></form><//>`;
}
