// Access: who may do what, and who has done what. /portal/access?show=roles is one of its tabs.
import {html, useState} from '../lib/preact.js';
import {useMay} from '../ui/login.js';
import {Answer, Form, Tabs} from '../ui/parts.js';
import {call, logIns, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {Accounts} from './access-accounts.js';
import {Audit} from './access-audit.js';
import {NewPassword} from './access-password.js';
import {Test} from './access-test.js';
import {Sessions, Tokens} from './access-tokens.js';
import {Groups, Roles, Users} from './access-users.js';

const base = '/portal/access';

export default function Access({url}) {
	const seesOthers = useMay('reads', 'auth');
	if (seesOthers === null) return html`<${Sentence} />`;

	// Everybody has tokens, sessions and rights of their own.
	const show = url.searchParams.get('show') ?? (seesOthers ? '' : 'tokens');
	const Part = {accounts: Accounts, groups: Groups, roles: Roles, tokens: Tokens, sessions: Sessions, test: Test, audit: Audit}[show] ?? Users;
	const own = [[t`API tokens`, base + '?show=tokens'], [t`Sessions`, base + '?show=sessions'], [t`Permission check`, base + '?show=test']];
	const tabs = !seesOthers ? own : [[t`Users`, base], [t`Service accounts`, base + '?show=accounts'],
		[t`Groups`, base + '?show=groups'], [t`Roles`, base + '?show=roles'], ...own, [t`Audit log`, base + '?show=audit']];
	return html`<${Sentence} />
		<${Tabs} label=${t`Access control`} at=${show ? `${base}?show=${show}` : base} tabs=${tabs} />
		<section class="first" data-own=${['tokens', 'sessions'].includes(show) || undefined}><${Part} url=${url} /></section>`;
}

// Sentence says whether names count here, and switches that on.
function Sentence() {
	const self = useGet('/v1/auth'), [asked, ask] = useState(false);
	return html`<${Answer} of=${self}>${(d) => d.enabled
		? html`<h1>${t`Authentication is enabled`}</h1>`
		: html`<div class="row"><h1>${t`Authentication is disabled: every client has full access`}</h1>
			<button data-writes class="main push" onClick=${() => ask(true)}>${t`Enable authentication …`}</button></div>`}<//>
		${asked && html`<${Enable} close=${() => ask(false)} />`}`;
}

// Enable makes the user root, and logs in as it, so that whoever does this goes on.
function Enable({close}) {
	const [password, type] = useState('');
	const submit = async () => {
		await call('POST', '/v1/auth/enable', {password});
		const session = await call('POST', '/v1/auth/login', {user: 'root', password});
		logIns.done();
		return session;
	};
	return html`<${Form} title=${t`Enable authentication`} verb=${t`Enable`} done=${t`Authentication is enabled. You are logged in as root.`} ready=${password} submit=${submit} close=${close}>
		<p>${t`Every request will need credentials, on all protocols. Unauthenticated clients are rejected immediately, so create their users and tokens first.`}</p>
		<${NewPassword} name="password root_password" label=${t`Password for root`} value=${password} set=${type}
			hint=${t`root has all permissions. If it already exists, this becomes its password.`} /><//>`;
}
