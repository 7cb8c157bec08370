// Access: who may do what, and who has done what. /portal/access?show=roles is one of its tabs.
import {html, useState} from '../lib/preact.js';
import {useMay} from '../ui/login.js';
import {Answer, Field, Form, Tabs} from '../ui/parts.js';
import {call, logIns, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {Audit} from './access-audit.js';
import {Test} from './access-test.js';
import {Sessions, Tokens} from './access-tokens.js';
import {Groups, Roles, Users} from './access-users.js';

const base = '/portal/access';

export default function Access({url}) {
	const seesOthers = useMay('reads', 'auth');
	if (seesOthers === null) return html`<${Sentence} />`;

	// Everybody has tokens, sessions and rights of their own.
	const show = url.searchParams.get('show') ?? (seesOthers ? '' : 'tokens');
	const Part = {groups: Groups, roles: Roles, tokens: Tokens, sessions: Sessions, test: Test, audit: Audit}[show] ?? Users;
	const own = [[t`Tokens`, base + '?show=tokens'], [t`Sessions`, base + '?show=sessions'], [t`Who may what`, base + '?show=test']];
	const tabs = !seesOthers ? own : [[t`Users`, base], [t`Groups`, base + '?show=groups'], [t`Roles`, base + '?show=roles'], ...own, [t`Who did what`, base + '?show=audit']];
	return html`<${Sentence} />
		<${Tabs} label=${t`Access`} at=${show ? `${base}?show=${show}` : base} tabs=${tabs} />
		<section class="first"><${Part} url=${url} /></section>`;
}

// Sentence says whether names count here, and switches that on.
function Sentence() {
	const self = useGet('/v1/auth'), [asked, ask] = useState(false);
	return html`<${Answer} of=${self}>${(d) => d.enabled
		? html`<h1>${t`Everybody may do what their roles allow`}</h1>`
		: html`<div class="row"><h1>${t`Everybody who reaches this server may do everything`}</h1>
			<button data-writes class="main push" onClick=${() => ask(true)}>${t`Switch identities on …`}</button></div>`}<//>
		${asked && html`<${Enable} close=${() => { ask(false); self.reload(); }} />`}`;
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
	return html`<${Form} title=${t`Switch identities on`} verb=${t`Switch on`} ready=${password} submit=${submit} close=${close}>
		<p>${t`From then on each request has to show a name, on every door. Programs that show nothing are refused at once: make users and tokens for them first.`}</p>
		<${Field} label=${t`Password of the user root`} hint=${t`It may do everything. If the user is there already, type the password that it has.`}>
			<input type="password" autocomplete="new-password" value=${password} autofocus onInput=${(e) => type(e.target.value)} /><//><//>`;
}
