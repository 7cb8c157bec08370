// @ts-check
// The search field and its results. The index is loaded when the field is first used.
import {byId, element} from './dom.js';

/** @import {Result} from './search-index.js' */

const root = new URL('../../', import.meta.url);
const field = byId('query', HTMLInputElement);
const results = byId('results', HTMLElement);

/** @type {Promise<(query: string) => Result[]> | undefined} */
let loading;

function loadIndex() {
	loading ??= Promise.all([import('./search-index.js'), fetch(new URL('search.json', root)).then((response) => response.json())])
		.then(([{buildIndex}, sections]) => buildIndex(sections));
	loading.catch(() => { loading = undefined; }); // the next key tries again
	return loading;
}

export function startSearch() {
	field.addEventListener('focus', () => { void (field.value ? showResults() : loadIndex()); });
	field.addEventListener('input', showResults);
	field.closest('search')?.addEventListener('keydown', navigateResults);
	addEventListener('focusin', ({target}) => { if (target instanceof Element && !target.closest('search')) results.hidden = true; });

	addEventListener('keydown', (event) => {
		if (event.key !== '/' || event.target === field || event.ctrlKey || event.metaKey) return;
		event.preventDefault();
		field.select();
	});
	addEventListener('click', (event) => { if (event.target !== field) results.hidden = true; });
}

async function showResults() {
	const search = await loadIndex().catch(() => undefined);
	const query = field.value.trim(), found = search?.(query) ?? [];
	const problem = search ? `Nothing found for “${query}”.` : 'The search could not be loaded. Is the server running?';

	results.replaceChildren(...found.length > 0 ? found.map(resultLink) : [element('p', {role: 'status'}, problem)]);
	results.dataset.query = query;
	results.hidden = query === '';
	results.scrollTop = 0;
}

/** @param {Result} result */
function resultLink({link, page, heading, excerpt}) {
	return element('a', {href: new URL(link, root).href},
		element('strong', {}, heading),
		element('small', {}, page === heading ? '' : page),
		element('span', {}, ...excerpt.map(({text, matches}) => matches ? element('mark', {}, text) : text)));
}

/** @param {KeyboardEvent} event */
function navigateResults(event) {
	const stops = [field, ...results.querySelectorAll('a')];
	const at = stops.findIndex((stop) => stop === document.activeElement);

	if (event.key === 'ArrowDown' || event.key === 'ArrowUp') {
		event.preventDefault();
		stops[at + (event.key === 'ArrowDown' ? 1 : -1)]?.focus();
	} else if (event.key === 'Enter' && at === 0) {
		void showResults().then(() => results.querySelector('a')?.click());
	} else if (event.key === 'Escape') {
		stops[at]?.blur();
		results.hidden = true;
	}
}
