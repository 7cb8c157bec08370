// How it stands with the server: which of its answers are missing, and since when. The foot of the page and the headline about
// the cluster say so.
import {useEffect, useState} from '../lib/preact.js';
import {useLiveState} from './live.js';

const missing = new Map(); // path -> {since, silent} of what could not be read; silent is that nothing came at all
const listeners = new Set();
const tell = () => listeners.forEach((listener) => listener());

export function noteAnswer(path) {
	if (missing.delete(path)) tell();
}

// noteFailure counts until there is an answer, or until nobody wants one: then signal aborts.
export function noteFailure(path, error, signal) {
	const before = missing.get(path);
	if (!before) signal.addEventListener('abort', () => noteAnswer(path), {once: true});
	missing.set(path, {since: before?.since ?? new Date(), silent: error.status === 0});
	tell();
}

const filteredReads = new Set(); // their abort signals

// noteFiltered records whether permissions hide part of a response, until its reader leaves and signal aborts.
export function noteFiltered(signal, filtered) {
	if (!filtered || signal.aborted) {
		if (filteredReads.delete(signal)) tell();
	} else if (!filteredReads.has(signal)) {
		filteredReads.add(signal);
		signal.addEventListener('abort', () => noteFiltered(signal, false), {once: true});
		tell();
	}
}

// isDown tells a server that can't answer from one that refuses.
export const isDown = (error) => error.status === 0 || error.status >= 500 && error.code !== 'service_off';

// isRefused tells that the user may not read something, or is not logged in.
export const isRefused = (error) => error.status === 401 || error.status === 403;

export const retryPause = 3000; // ms until what could not be read is asked for again

// useStanding gives {dead, old}: since when the server gives no answer at all, and since when it can't confirm part of what one
// sees. Each is null while that is not so. It also gives filtered: whether permissions hide items of the page.
export function useStanding() {
	const [, redraw] = useState(0), {live} = useLiveState();
	useEffect(() => {
		const listener = () => redraw((n) => n + 1);
		listeners.add(listener);
		return () => listeners.delete(listener);
	}, []);

	const first = (all) => all.length ? all.reduce((a, b) => a.since < b.since ? a : b).since : null, all = [...missing.values()];
	return {dead: live ? null : first(all.filter((one) => one.silent)), old: first(all), filtered: filteredReads.size > 0};
}

export const clock = (time) => time.toTimeString().slice(0, 8);
