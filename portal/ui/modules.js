// Modules that are loaded when they are first needed: pages, the editor, charts.
import {useEffect, useState} from '../lib/preact.js';

const wait = (ms) => new Promise((later) => setTimeout(later, ms));
const isServed = () => fetch('/portal/ui/mark.svg', {cache: 'no-store'}).then((res) => res.ok, () => false);

// loadModule imports a module, and goes on trying while the server is away. failed is called with each error.
//
// Browsers may remember that a module could not be had. Then only reloading the portal helps, and the browser asks first if
// that would lose an edit. It is done once a minute at most, in case the module itself is broken.
export async function loadModule(load, failed = () => {}) {
	for (let served = false; ; await wait(1000)) {
		try { return await load(); } catch (error) { failed(error); }

		if (served && !(Date.now() - sessionStorage.getItem('loaded anew') < 60_000)) {
			sessionStorage.setItem('loaded anew', Date.now());
			location.reload();
		}
		served = await isServed();
	}
}

// useModule gives a module for a component, null until it is there.
export function useModule(load) {
	const [loaded, set] = useState(null);
	useEffect(() => { loadModule(load).then((module) => set(() => module)); }, []);
	return loaded;
}
