// How the pages speak with the server. No page calls fetch or opens a stream by itself.
import {useEffect, useState} from '../lib/preact.js';
import {parseJSON} from './digits.js';
import {follow, onLive} from './live.js';
import {clearOutcomes, problemOf, reportFailure, reportSuccess, reportWarnings} from './outcomes.js';
import {Signal} from './signal.js';
import {isDown, isRefused, noteAnswer, noteFailure, noteFiltered, retryPause} from './standing.js';
import {t} from './text.js';
import {isLeaving} from './user.js';
import {Binary} from './values.js';

const withoutSession = ['/v1/auth/login', '/v1/auth/logout'];
const patience = {GET: 15_000, other: 60_000}; // ms; the server gives up after 10 s, and then says why

// call sends one request and gives the answer's JSON. What the server refuses is thrown as its problem document:
// {status, code, detail, title}. Status 0 is no answer.
export async function call(method, path, body, headers = {}, signal = undefined) {
	return (await callExact(method, path, body, headers, signal)).data;
}

// callExact is call with the response's text beside its data, which has rounded large numbers. It returns {data, text}.
export async function callExact(method, path, body, headers = {}, signal = undefined) {
	if (isLeaving()) return new Promise(() => {}); // it would be sent with the next user's cookie

	if (body instanceof Binary) body = body.blob;
	if (body !== undefined && typeof body !== 'string' && !(body instanceof Blob)) {
		body = JSON.stringify(body);
		headers = {'Content-Type': 'application/json', ...headers};
	}

	let res, text;
	const late = AbortSignal.timeout(patience[method] ?? patience.other);
	try {
		// The browser's cache is a file on its disk, which must not get a revealed secret.
		res = await fetch(path, {method, body, headers, cache: 'no-store', signal: signal ? AbortSignal.any([late, signal]) : late});
		text = await res.text();
	} catch {
		throw {status: 0, detail: method === 'GET' ? t`No response from the server.`
			: t`No response from the server. The operation may have succeeded: check before you retry.`};
	}

	let data;
	try { data = parseJSON(text || '{}'); } catch { data = {detail: text.trim()}; }
	if (res.status === 401 && !withoutSession.includes(path) && !(logIns.declined && method === 'GET') && await logIns.wait()) {
		return callExact(method, path, body, headers, signal);
	}
	if (!res.ok) throw {status: res.status, detail: res.statusText, ...data};
	return {data, text};
}

// getQuietly is a GET for what a page can do without. It returns null for any failure, and never asks for a login.
export async function getQuietly(path, signal) {
	try {
		const res = await fetch(path, {cache: 'no-store', signal: AbortSignal.any([AbortSignal.timeout(patience.GET), signal])});
		return res.ok ? await res.json() : null;
	} catch {
		return null;
	}
}

// logIns are the requests that wait until somebody has logged in (login.js). others want to know of each log-in.
// Who goes on without one, as the user anonymous, is asked again only for a change.
export const logIns = {
	wanted: false, declined: false, waiting: [], others: new Set(), tell: () => {}, confirmUser: async () => {},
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

export const usualInterval = 10_000; // ms between two reads of what the live stream does not cover

// useGet keeps the answer of a GET as {data, error, reload}, with null for what isn't there. No path, no request.
//
//	useGet('/v1/warehouse/status', {of: 'keys:'})      asks again when the live stream tells of a change
//	useGet('/v1/system/history', {every: 2000})        asks again after so many ms, for figures that always change
//	useGet('/v1/auth/roles')                           asks again every 10 s
//	useGet('/v1/search?q=shop', {once: true})          for a search, or for what cannot change
//
// data stays when a later request fails: the page goes on showing what it had, and its foot says since when that is old. What
// failed is asked again by itself. data goes when the user may no longer read it.
export function useGet(path, {of = '', once = false, every = of || once ? 0 : usualInterval} = {}) {
	const [state, set] = useState({path, data: null, error: null});
	const [round, startRound] = useState(0);

	useEffect(() => {
		if (!path) return;
		let timer, gone = false, asking = false, askAgain = false, failed = false, refused = false;
		const leaving = new AbortController(); // the server need not go on for nobody

		const ask = async () => {
			if (asking) { askAgain = true; return; } // several changes in a row cost one more request, not many
			asking = true;
			clearTimeout(timer);
			try {
				await read(path, leaving.signal, (data) => gone || set({path, data, error: null}));
				failed = refused = false;
			} catch (error) {
				if (gone) return;
				set((old) => ({path, data: old.path === path && !isRefused(error) ? old.data : null, error}));
				failed = isDown(error);
				refused = isRefused(error);
			}
			asking = false;
			if (gone) return;

			// The audit log records every denial, so a forbidden read is not repeated by the clock.
			const pause = askAgain ? 300 : failed ? Math.min(every || retryPause, retryPause) : refused ? 0 : every;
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
		// The page may be about to leave an item that the action has deleted.
		const leaveActions = actionEnded.listen(() => {
			if (once || refused) return;
			clearTimeout(timer);
			timer = setTimeout(askIfSeen, 300);
		});
		return () => {
			gone = true;
			leaving.abort();
			clearTimeout(timer);
			if (leave) leave();
			leaveLive();
			leaveActions();
			hide();
		};
	}, [path, of, every, round]);

	const now = state.path === path ? state : {data: null, error: null};
	return {...now, reload: () => startRound((n) => n + 1)};
}

// actionEnded fires after each action of the user, so that what the page shows is read again. After a failure too: part of
// it may have been done, or somebody else has changed the item.
export const actionEnded = new Signal();

// useAction runs something that changes the server. It gives {busy, error, result, run, clear}.
//
// run(action, done) resolves to the action's result, or to undefined after a failure, which is then in error. If the page
// does not show that error with Problem, it appears above the footer. So does done, the sentence that confirms a success.
// It may be a function of the result.
export function useAction() {
	const [state, set] = useState(idle);
	const run = async (action, done) => {
		clearOutcomes();
		set({...idle, busy: true});
		try {
			await logIns.confirmUser();
			const result = await action() ?? {};
			set({...idle, result});
			if (done) {
				reportSuccess(typeof done === 'function' ? done(result) : done);
				reportWarnings(result);
			}
			return result;
		} catch (thrown) {
			if (thrown instanceof TypeError || thrown instanceof ReferenceError) console.error(thrown); // a mistake of the page
			const error = problemOf(thrown);
			set({...idle, error});
			reportFailure(error);
		} finally {
			actionEnded.notify();
		}
	};
	return {...state, run, clear: () => set(idle)};
}

const idle = {busy: false, error: null, result: null};

// useCheck asks the server about what somebody types, with a POST that changes nothing, as soon as they rest. It gives the
// newest answer, which lags while they type, null until there is one, and {problem} when the server refuses it.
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
