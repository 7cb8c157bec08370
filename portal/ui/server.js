// How the pages speak with the server. No page calls fetch or opens a stream by itself.
import {useEffect, useState} from '../lib/preact.js';
import {follow, onLive} from './live.js';
import {isDown, noteAnswer, noteFailure, noteFiltered, retryPause} from './standing.js';
import {t} from './text.js';

const patience = {GET: 15_000, other: 60_000}; // ms; the server gives up after 10 s, and then says why

// call sends one request and gives the answer's JSON. What the server refuses is thrown as its problem document:
// {status, code, detail, title}. Status 0 is no answer.
export async function call(method, path, body, headers = {}, signal = undefined) {
	return (await callExact(method, path, body, headers, signal)).data;
}

// callExact is call with the response's text beside its data, which has rounded large numbers. It returns {data, text}.
export async function callExact(method, path, body, headers = {}, signal = undefined) {
	if (body !== undefined && typeof body !== 'string' && !(body instanceof Blob)) {
		body = JSON.stringify(body);
		headers = {'Content-Type': 'application/json', ...headers};
	}

	let res, text;
	const late = AbortSignal.timeout(patience[method] ?? patience.other);
	try {
		res = await fetch(path, {method, body, headers, signal: signal ? AbortSignal.any([late, signal]) : late});
		text = await res.text();
	} catch {
		throw {status: 0, detail: method === 'GET' ? t`No response from the server.`
			: t`No response from the server. The operation may have succeeded: check before you retry.`};
	}

	let data;
	try { data = JSON.parse(text || '{}'); } catch { data = {detail: text.trim()}; }
	if (res.status === 401 && path !== '/v1/auth/login' && !(logIns.declined && method === 'GET') && await logIns.wait()) {
		return callExact(method, path, body, headers, signal);
	}
	if (!res.ok) throw {status: res.status, detail: res.statusText, ...data};
	return {data, text};
}

// getQuietly is a GET for what a page can do without. It returns null for any failure, and never asks for a login.
export async function getQuietly(path, signal) {
	try {
		const res = await fetch(path, {signal: AbortSignal.any([AbortSignal.timeout(patience.GET), signal])});
		return res.ok ? await res.json() : null;
	} catch {
		return null;
	}
}

// logIns are the requests that wait until somebody has logged in (login.js). others want to know of each log-in.
// Who goes on without one, as the user anonymous, is asked again only for a change.
export const logIns = {
	wanted: false, declined: false, waiting: [], others: new Set(), tell: () => {},
	wait() {
		this.wanted = true;
		this.tell();
		return new Promise((goOn) => this.waiting.push(goOn));
	},
	done(loggedIn = true) {
		this.wanted = false;
		this.declined = !loggedIn;
		this.tell();
		this.waiting.splice(0).forEach((goOn) => goOn(loggedIn));
		this.others.forEach((ask) => ask());
	},
};

// hasStale finds what a node can answer from its own state as well: the operations with the parameter stale (stale_test.go).
const hasStale = new RegExp('^/v1/(mq/(bindings|delayed|topics|topics/[^/]+|queues|queues/[^/]+(/dead|/messages)?)|numgen/(workers|generators|generators/[^/]+)' +
	'|scheduling/(graph|workers|jobs|jobs/[^/]+|runs|runs/[^/]+)|warehouse/(areas(/.*)?|config/(overview|groups|scopes|compare|effective/.*|items|items/.*)))$');
const slow = 2000; // ms

// read is a GET for a page. take gets the answer. While that is late, take gets what the node itself knows: without a leader
// nothing else comes, and the foot of the page says that it is not confirmed.
export async function read(path, signal, take) {
	let done = false;
	const takeOwnState = async () => {
		const own = await call('GET', `${path}${path.includes('?') ? '&' : '?'}stale=true`, undefined, {}, signal).catch(() => null);
		if (!own || done || signal.aborted) return;
		noteFailure(path, {status: 503}, signal);
		noteFiltered(signal, own.filtered);
		take(own);
	};
	const late = hasStale.test(path.split('?')[0]) && !path.includes('stale=') && setTimeout(takeOwnState, slow);

	try {
		const data = await call('GET', path, undefined, {}, signal);
		done = true;
		noteAnswer(path);
		noteFiltered(signal, data?.filtered);
		take(data);
	} catch (error) {
		done = true;
		if (!signal.aborted && isDown(error)) noteFailure(path, error, signal);
		else noteAnswer(path);
		throw error;
	} finally {
		clearTimeout(late);
	}
}

// lastCalls are the requests behind the page that is open, for "copy as curl".
export const lastCalls = {paths: [], listeners: new Set()};
const setPaths = (paths) => {
	lastCalls.paths = paths;
	lastCalls.listeners.forEach((listener) => listener());
};

// showCall notes a request as one of the page until the function that it gives is called.
export function showCall(path) {
	const others = () => lastCalls.paths.filter((p) => p !== path);
	setPaths([...others(), path]);
	return () => setPaths(others());
}

export function useLastCalls() {
	const [, redraw] = useState(0);
	useEffect(() => {
		const listener = () => redraw((n) => n + 1);
		lastCalls.listeners.add(listener);
		return () => lastCalls.listeners.delete(listener);
	}, []);
	return lastCalls;
}

// useGet keeps the answer of a GET as {data, error, reload}, with null for what isn't there. No path, no request.
//
//	useGet('/v1/warehouse/status', {of: 'keys:'})      asks again when the live stream tells of a change
//	useGet('/v1/system/history', {every: 10000})       asks again after so many ms, for figures that always change
//
// data stays when a later request fails: the page goes on showing what it had, and its foot says since when that is old. What
// failed is asked again by itself.
export function useGet(path, {of = '', every = 0} = {}) {
	const [state, set] = useState({path, data: null, error: null});
	const [round, startRound] = useState(0);

	useEffect(() => {
		if (!path) return;
		let timer, gone = false, asking = false, askAgain = false, failed = false;
		const leaving = new AbortController(); // the server need not go on for nobody

		const ask = async () => {
			if (asking) { askAgain = true; return; } // several changes in a row cost one more request, not many
			asking = true;
			clearTimeout(timer);
			try {
				await read(path, leaving.signal, (data) => gone || set({path, data, error: null}));
				failed = false;
			} catch (error) {
				if (gone) return;
				set((old) => ({path, data: old.path === path ? old.data : null, error}));
				failed = isDown(error);
			}
			asking = false;
			if (gone) return;

			const pause = askAgain ? 300 : failed ? Math.min(every || retryPause, retryPause) : every;
			askAgain = false;
			if (pause) timer = setTimeout(askIfSeen, pause);
		};
		const askIfSeen = () => document.hidden ? addEventListener('visibilitychange', askIfSeen, {once: true}) : gone || ask();

		const hide = showCall(path);
		ask();
		// What has no revisions comes whole with the stream: the value of cluster is the answer of /v1/system/cluster.
		const follows = ({event, value}) => {
			if (event !== 'state' || path !== '/v1/system/' + of) return ask();
			failed = false;
			noteAnswer(path);
			noteFiltered(leaving.signal, value?.filtered);
			set({path, data: value, error: null});
		};
		const leave = of && follow(of, follows);
		// A stream that ends mostly means that the server is gone: who asks now learns it. When it is back, so is what failed.
		const leaveLive = onLive((live) => { if (!live || failed) askIfSeen(); });
		return () => {
			gone = true;
			leaving.abort();
			clearTimeout(timer);
			if (leave) leave();
			leaveLive();
			hide();
		};
	}, [path, of, every, round]);

	const now = state.path === path ? state : {data: null, error: null};
	return {...now, reload: () => startRound((n) => n + 1)};
}

// useAction runs something that changes the server. It gives {busy, error, run, clear}: run(promise maker) resolves to what
// came, or to undefined after a refusal, which is then in error.
export function useAction() {
	const [state, set] = useState({busy: false, error: null});
	const run = async (action) => {
		set({busy: true, error: null});
		try {
			const data = await action();
			set({busy: false, error: null});
			return data ?? {};
		} catch (error) {
			set({busy: false, error: error instanceof Error ? {detail: error.message} : error});
		}
	};
	return {...state, run, clear: () => set({busy: false, error: null})};
}

// useCheck asks the server about what somebody types, with a POST that changes nothing, as soon as they rest. It gives the
// answer to the newest body, null until there is one, and {problem} when the server refuses it.
export function useCheck(path, body) {
	const [answer, set] = useState(null), text = body && JSON.stringify(body);
	useEffect(() => {
		let gone = false;
		const ask = () => call('POST', path, JSON.parse(text)).then((data) => gone || set(data), (error) => gone || set(error.code ? {problem: error} : null));
		const timer = text ? setTimeout(ask, 300) : set(null);
		return () => {
			gone = true;
			clearTimeout(timer);
		};
	}, [path, text]);
	return answer;
}

// bytesOf reads a value as it comes in JSON.
export function bytesOf(base64) {
	const raw = atob(base64 ?? ''), bytes = new Uint8Array(raw.length);
	for (let i = 0; i < raw.length; i++) bytes[i] = raw.charCodeAt(i);
	return bytes;
}

// textOf reads a value that is text. Other bytes are shown as replacement characters.
export const textOf = (base64) => new TextDecoder('utf-8', {ignoreBOM: true}).decode(bytesOf(base64));

// exactTextOf gives null for what is no text, which an editor would destroy.
export function exactTextOf(base64) {
	try { return new TextDecoder('utf-8', {ignoreBOM: true, fatal: true}).decode(bytesOf(base64)); } catch { return null; }
}
