// Who is at the browser. Requests that need a name wait for it, so that nothing is lost of what somebody typed.
import {html, useEffect, useState} from '../lib/preact.js';
import {Dialog, Field, Problem} from './parts.js';
import {call, logIns, useAction} from './server.js';
import {Signal, useSignal} from './signal.js';
import {isDown, retryPause} from './standing.js';
import {t} from './text.js';
import {forgetUser, hasLoggedIn, otherTabLoggedIn, owesLogout, setOwesLogout, setUser as setBrowserUser} from './user.js';

// LogIn asks for a name and a password, or a token, when the server wants to know who asks.
export function LogIn() {
	const [wanted, want] = useState(logIns.wanted), [round, openAgain] = useState(0), [user, setUser] = useState(''), [password, setPassword] = useState('');
	const {busy, error, run} = useAction(), now = useSelf(), elsewhere = now?.oidc, [token, setToken] = useState('');
	useEffect(() => {
		logIns.tell = () => want(logIns.wanted);
		logIns.tell();
	}, []);
	if (!wanted) return null;

	const submit = async (e) => {
		e.preventDefault();
		const session = !busy && await run(() => call('POST', '/v1/auth/login', token ? {token} : {user, password}));
		if (!session) return;

		setToken('');
		setPassword('');
		setBrowserUser(session.user);
		logIns.done();
	};
	const close = () => now?.user === 'anonymous' && !hasLoggedIn() ? logIns.done(false) : openAgain((n) => n + 1);

	// After an expired session, the page is hidden until its user is back. The provider then opens in another tab, so that this
	// one keeps its unsaved edits.
	const hasExpired = hasLoggedIn();
	return html`<${Dialog} key=${round} kind=${hasExpired ? 'box expired' : 'box'} label=${t`Log in`} close=${close}><form onSubmit=${submit}>
		<h1>${t`Log in`}</h1><p>${t`Authentication is required. Your action continues after you log in.`}</p>
		<${Field} name="user" label=${t`User`}><input name="user" value=${user} autocomplete="username" autofocus onInput=${(e) => setUser(e.target.value)} /><//>
		<${Field} name="password" label=${t`Password`}><input name="password" type="password" value=${password} autocomplete="current-password" onInput=${(e) => setPassword(e.target.value)} /><//>
		<${Field} name="token" label=${t`Or an API token`}><input name="token" type="password" value=${token} autocomplete="off" placeholder="nqt_…" onInput=${(e) => setToken(e.target.value)} /><//>
		${error && html`<${Problem} error=${error} />`}
		<p class="row ends">${elsewhere && html`<a class="push" target=${hasExpired ? '_blank' : undefined} href=${'/v1/auth/oidc?return=' + encodeURIComponent(location.pathname + location.search)}>${t`Log in with ${elsewhere}`}</a>`}
			${hasExpired && html`<button type="button" onClick=${logOut}>${t`Log out`}</button>`}
			<button class="main" disabled=${busy || !token && !(user && password)}>${busy ? t`Working …` : t`Log in`}</button></p>
	</form><//>`;
}

// self is who one is here, as the server says it, for all that show it.
const self = {now: null, hasAsked: false, changed: new Signal(), retry: undefined};
const isNamed = (answer) => Boolean(answer.user) && answer.user !== 'anonymous';

// endSession is done when there is no session any more. Only the server can end one, and remove its cookie.
async function endSession() {
	await call('POST', '/v1/auth/logout').catch((error) => { if (error.status !== 401) throw error; });
	setOwesLogout(false);
}

// logOut clears the browser even if the server does not respond. The session then ends before the portal shows anything again.
async function logOut() {
	try {
		await endSession();
		forgetUser();
	} catch (error) {
		forgetUser(t`The portal was cleared, but the session may still be open. It ends when the portal is next opened in this browser.` + '\n' + error.detail);
		setOwesLogout(true);
	}
}

async function askSelf() {
	clearTimeout(self.retry);
	try {
		if (owesLogout()) await endSession();
		self.now = await call('GET', '/v1/auth');
		if (!self.now.enabled) setBrowserUser('');
		else if (isNamed(self.now)) setBrowserUser(self.now.user);
		else if (hasLoggedIn()) logIns.wait();
	} catch (error) {
		if (isDown(error)) self.retry = setTimeout(askSelf, retryPause);
	}
	self.hasAsked = !owesLogout();
	self.changed.notify();
}

// The cookie of an expired session is gone, so the server would take the next write for one of the user anonymous.
logIns.confirmUser = async () => {
	if (!hasLoggedIn() || logIns.wanted) return;

	await askSelf();
	if (logIns.wanted) await logIns.wait();
};

logIns.others.add(askSelf);
otherTabLoggedIn.listen(() => logIns.wanted && logIns.done());
addEventListener('focus', askSelf); // the cookie may have changed outside the portal
askSelf();

export function useSelf() {
	useSignal(self.changed);
	return self.now;
}

// useHasAskedSelf tells whether the server has said who one is, or has failed to.
export function useHasAskedSelf() {
	useSignal(self.changed);
	return self.hasAsked;
}

// useReading tells whether one may look at a place and change nothing there. Its buttons with data-writes are hidden then.
export function useReading(place) {
	const changes = useSelf()?.changes;
	return Boolean(place?.changes && changes && !place.changes.split(' ').some((kind) => changes.includes(kind)));
}

// useMay tells whether one 'reads' or 'changes' at least one thing of a kind. It is null until the server has said so.
export function useMay(does, kind) {
	const now = useSelf();
	return now && (now[does]?.includes(kind) ?? true);
}

// Self says as whom one is here, with the way out; nothing while identities are off.
export function Self() {
	const now = useSelf();
	if (!now?.user) return null;
	if (now.user === 'anonymous') {
		const enter = async () => await logIns.wait() && location.reload();
		return html`<span class="self"><button class="bare" onClick=${enter}>${t`Log in`}</button></span>`;
	}

	return html`<span class="self">${now.user} <button class="bare" onClick=${logOut}>${t`Log out`}</button></span>`;
}
