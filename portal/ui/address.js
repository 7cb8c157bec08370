// Addresses and drafts. Everything that can be seen has an address, and links are plain <a href>.
import {useEffect, useState} from '../lib/preact.js';

// go opens an address of the portal. With replace the one before can't be gone back to.
export function go(path, replace) {
	history[replace ? 'replaceState' : 'pushState'](null, '', path);
	dispatchEvent(new Event('popstate'));
}

// useAddress gives the present address as a URL. Only the shell calls it; pages get it as url.
export function useAddress() {
	const read = () => location.pathname + location.search;
	const [at, set] = useState(read);

	useEffect(() => {
		const moved = () => set(read());
		const click = (e) => {
			const link = e.target.closest?.('a[href^="/portal/"]');
			if (!link || link.target || link.download || e.defaultPrevented || e.button || e.ctrlKey || e.metaKey || e.shiftKey) return;
			e.preventDefault();
			go(link.getAttribute('href'));
		};
		addEventListener('popstate', moved);
		addEventListener('click', click);
		return () => {
			removeEventListener('popstate', moved);
			removeEventListener('click', click);
		};
	}, []);
	return new URL(at, location.origin);
}

// setQuery changes parameters of the present address, so that what one has chosen can be shared. Empty ones go.
export function setQuery(changes, replace = true) {
	const url = new URL(location.href);
	for (const [name, value] of Object.entries(changes)) {
		if (value) url.searchParams.set(name, value);
		else url.searchParams.delete(name);
	}
	go(url.pathname + url.search, replace);
}

// pathOf encodes a key for an address and keeps its slashes, unless browsers would take its parts for steps: a//b, a/../b.
export const pathOf = (key) => /(^|\/)\.{0,2}(\/|$)/.test(key) ? encodeURIComponent(key) : key.split('/').map(encodeURIComponent).join('/');

// segmentOf encodes a name as one part of a path. Browsers resolve "." and ".." even if they are encoded, so these get
// the suffix %00, which the server and the shell remove.
export const segmentOf = (name) => encodeURIComponent(name).replace(/^\.\.?$/, '$&%00');

// A draft is {text, base}: what somebody is writing, and over which revision. Drafts outlive a reload, a lost session, a click
// elsewhere and a closed tab, so no page has to ask "leave without saving?". Each tab has its own in sessionStorage. The newest
// one of all tabs is in localStorage too, for the tab that is opened next. Browsers keep some 5 MB of each: only a draft that
// does not fit is lost with its tab, and then the browser asks before it closes it.
const unkept = new Map(); // id -> a draft that the browser does not keep
const draftName = (id) => 'draft ' + id;
const askBeforeLoss = (e) => e.preventDefault();

function keep(store, name, text) {
	store.removeItem(name);
	try { store.setItem(name, text); } catch { return false; }
	return true;
}

export const draft = {
	has: (id) => unkept.has(id) || draftName(id) in sessionStorage || draftName(id) in localStorage,
	get: (id) => unkept.get(id) ?? JSON.parse(sessionStorage.getItem(draftName(id)) ?? localStorage.getItem(draftName(id))),
	set(id, value) {
		if (draft.has(id) !== !!value) setTimeout(() => dispatchEvent(new Event('drafts')));
		const name = draftName(id), mine = sessionStorage.getItem(name), newest = localStorage.getItem(name);
		unkept.delete(id);
		if (value) {
			const text = JSON.stringify(value), isSafe = keep(localStorage, name, text);
			if (!keep(sessionStorage, name, text) || !isSafe) unkept.set(id, value);
		} else {
			sessionStorage.removeItem(name);
			if (!mine || mine === newest) localStorage.removeItem(name); // else it is what another tab writes
		}
		(unkept.size ? addEventListener : removeEventListener)('beforeunload', askBeforeLoss);
	},
};
addEventListener('storage', (e) => { if (e.key?.startsWith(draftName(''))) dispatchEvent(new Event('drafts')); });

// useDrafts draws a component again when a draft comes or goes.
export function useDrafts() {
	const [, redraw] = useState(0);
	useEffect(() => {
		const changed = () => redraw((n) => n + 1);
		addEventListener('drafts', changed);
		return () => removeEventListener('drafts', changed);
	}, []);
}
