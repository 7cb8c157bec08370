// The palette: one box for places, whatever the search finds, and actions. On a phone it is the menu, too.
import {html, useEffect, useRef, useState} from '../lib/preact.js';
import {go, pathOf} from './address.js';
import {call, useAction, useGet} from './server.js';
import {useMay} from './login.js';
import {chooseScheme, schemes} from './look.js';
import {places} from './places.js';
import {Dialog} from './parts.js';
import {chooseLanguage, language, languages, t} from './text.js';

// actions can be found by their names from every page.
const actions = () => [
	{name: t`Run a consistency check on all nodes`, changes: 'system', done: t`The consistency check has run.`,
		run: () => call('POST', '/v1/system/cluster/hashes').then(() => go('/portal/cluster'))},
	...Object.entries(languages).filter(([code]) => code !== language).map(([code, name]) => ({name, run: () => chooseLanguage(code)})),
	...Object.entries(schemes()).map(([code, name]) => ({name, run: () => chooseScheme(code)})),
];

// kindNames are for what the search finds; a kind of a newer server shows as it is.
const kindNames = () => ({
	keys: t`key`, values: t`value`, config: t`configuration`, areas: t`area`, generators: t`generator`, members: t`node`, settings: t`setting`, documents: t`document`, jobs: t`job`,
	services: t`service`, instances: t`instance`, topics: t`topic`, queues: t`queue`, messages: t`message`, hosts: t`host`, apps: t`app`,
	pipelines: t`pipeline`,
});

// useLater gives a value once it has stood still, so that not every stroke is a request.
function useLater(value, wait) {
	const [late, set] = useState(value);
	useEffect(() => {
		const timer = setTimeout(() => set(value), wait);
		return () => clearTimeout(timer);
	}, [value]);
	return late;
}

// useSearch gives {results, partial, looked_at}: names at once, and a moment later contents too. What was found before stays
// until there is something new, so that nothing flickers while one types.
function useSearch(words) {
	const ask = (late, more) => useGet(late && `/v1/search?q=${encodeURIComponent(late)}${more}`, {once: true}).data;
	const names = ask(useLater(words, 80), '&limit=12&names=true'), all = ask(useLater(words, 250), '&limit=20');
	const last = useRef(null);
	last.current = words ? all ?? (names?.results.length ? names : last.current) : null;
	return last.current ?? {results: []};
}

// groupKinds puts results of one kind together, the kind with the best one first. Of several kinds each shows its best ones:
// a hundred keys would hide the rest.
function groupKinds(results) {
	const kinds = [...new Set(results.map((r) => r.kind))];
	return kinds.flatMap((kind) => results.filter((r) => r.kind === kind).slice(0, kinds.length > 1 ? 5 : undefined));
}

const open = (link) => link.startsWith('/portal/') ? go(link) : window.open(link, '_blank');

function offer(words, results, mayChange) {
	const own = [
		...places.map((p) => ({name: p.name(), kind: t`page`, run: () => go('/portal/' + p.path)})),
		...actions().filter((a) => !a.changes || mayChange[a.changes]).map((a) => ({...a, kind: t`action`})),
	].filter((f) => f.name.toLowerCase().includes(words.toLowerCase()));

	const kinds = kindNames();
	const found = results.map((r) => ({
		name: r.name, where: r.where, snippet: r.snippet, kind: kinds[r.kind] ?? r.kind, mono: r.kind !== 'documents', run: () => open(r.link),
	}));
	const isNew = mayChange.key && words && !/\s|\/$/.test(words) && !results.some((r) => r.kind === 'keys' && r.name === words);
	return [...own, ...found, ...isNew ? [{name: words, kind: t`new key`, mono: true, run: () => go('/portal/keys/' + pathOf(words))}] : []];
}

export function Palette({close}) {
	const mayChange = {key: useMay('changes', 'key'), system: useMay('changes', 'system')};
	const [typed, type] = useState(''), [at, move] = useState(0), words = typed.trim();
	const search = useSearch(words), results = groupKinds(search.results), found = offer(words, results, mayChange);
	const isPartial = search.partial || results.length < search.results.length;

	const {run} = useAction();
	const choose = (f) => { close(); f.done ? run(f.run, f.done) : f.run(); };
	const press = (e) => {
		const by = {ArrowDown: 1, ArrowUp: -1}[e.key];
		if (by) { e.preventDefault(); move((at + by + found.length) % found.length); }
		if (e.key === 'Enter' && found[at]) { e.preventDefault(); choose(found[at]); }
	};
	useEffect(() => document.getElementById('found-' + at)?.scrollIntoView({block: 'nearest'}), [at]);

	return html`<${Dialog} kind="palette" label=${t`Search`} close=${close}>
		<input role="combobox" aria-expanded="true" aria-controls="found" aria-activedescendant="found-${at}" aria-label=${t`Search`}
			placeholder=${t`Search keys, values, configuration, pages, actions …`} value=${typed} onInput=${(e) => { type(e.target.value); move(0); }} onKeyDown=${press} />
		<ul id="found" role="listbox" aria-label=${t`Search results`}>${found.map((f, i) => html`<${Found} of=${f} id="found-${i}" selected=${i === at} choose=${choose} />`)}</ul>
		${isPartial && html`<p class="soft note">${search.looked_at ? t`Results may be incomplete. Searched: ${search.looked_at}.` : t`There are more results. Add a word to narrow the search.`}</p>`}<//>`;
}

const Found = ({of, id, selected, choose}) => html`<li id=${id} role="option" aria-selected=${selected} onClick=${() => choose(of)}>
	<span class="what"><span class=${of.mono && 'mono'}>${of.name}</span>${of.where && html` <span class="soft">${of.where}</span>`}
		${of.snippet && html`<span class="snippet soft">${of.snippet}</span>`}</span>
	<span class="soft">${of.kind}</span></li>`;
