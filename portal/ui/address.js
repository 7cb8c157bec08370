// Addresses. Everything that can be seen has an address, and links are plain <a href>.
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
