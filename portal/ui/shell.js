// The frame: places, keys that work everywhere, and the line at the foot that says how fresh it all is.
import {html, render, useEffect, useState} from '../lib/preact.js';
import {go, useAddress} from './address.js';
import {GuideLink} from './guide.js';
import {useLiveState} from './live.js';
import {LogIn, Self, useHasAskedSelf, useReading} from './login.js';
import {Look} from './look.js';
import {Menu, Places} from './menu.js';
import {loadModule} from './modules.js';
import {Outcomes} from './outcomes.js';
import {CopyButton, Guard, Problem} from './parts.js';
import {Palette} from './palette.js';
import {places} from './places.js';
import {useLastCalls} from './server.js';
import {clock, useStanding} from './standing.js';
import {Tasks} from './tasks.js';
import {loadTexts, t, zone} from './text.js';

function Shell() {
	const url = useAddress(), [, top = '', ...parts] = url.pathname.split('/').slice(1), rest = decodeParts(parts);
	const place = rest && places.find((p) => p.path === top), [Page, problem] = usePage(place), reading = useReading(place);
	const [dialog, open] = useState(''), close = () => open('');
	const isUserKnown = useHasAskedSelf(); // a page must know whose unsaved edits it may show
	usePlaceKeys(open);

	const about = rest?.filter(Boolean).join('/') || url.searchParams.get('show');
	useEffect(() => { document.title = [about, place?.name(), 'NekoQ'].filter(Boolean).join(' · '); }, [about, place]);
	return html`<div id="shell">
		<nav aria-label=${t`Navigation`}><a class="brand" href="/portal/"><img src="/portal/ui/mark.svg" alt="" />NekoQ</a>
			<button class="menu" aria-haspopup="dialog" onClick=${() => open('menu')}>${place?.name() ?? t`Menu`} <span aria-hidden="true">▾</span></button>
			<button class="find" onClick=${() => open('find')}>${t`Search …`} <kbd>/</kbd></button>
			<${Places} at=${place} /><${GuideLink} /><${Look} /></nav>
		<main data-reading=${reading || undefined}>${!place ? html`<${Nowhere} />`
			: Page ? isUserKnown && html`<${Guard} key=${place.path}><${Page} url=${url} rest=${rest} /><//>`
			: problem && html`<${Problem} error=${{detail: t`This page could not be loaded. It loads automatically when the server responds.`}} retry=${() => location.reload()} />`}</main>
		<${Foot} /><${LogIn} /><${Outcomes} />
		${dialog === 'find' && html`<${Palette} close=${close} />`}${dialog === 'menu' && html`<${Menu} at=${place} close=${close} />`}</div>`;
}

// decodeParts gives null for an address that is no text.
function decodeParts(parts) {
	try { return parts.map((part) => decodeURIComponent(part.replace(/^(\.\.?)%00$/, '$1'))); } catch { return null; }
}

const Nowhere = () => html`<h1>${t`Page not found`}</h1>
	<p class="lead">${t`Check the URL.`} <a href="/portal/">${t`Go to the overview`}</a></p>`;

// usePage gives the page of a place when it is loaded, and until then what went wrong.
function usePage(place) {
	const [pages, add] = useState({}), [problem, tell] = useState(null);
	useEffect(() => {
		tell(null);
		if (!place || pages[place.path]) return;
		const load = () => Promise.all([place.load(), loadTexts(place.file)]);
		loadModule(load, tell).then(([page]) => add((old) => ({...old, [place.path]: page.default})));
	}, [place]);
	return [pages[place?.path], problem];
}

// usePlaceKeys: / or Ctrl-K finds, ? opens the menu, g and a letter go to a place.
function usePlaceKeys(open) {
	useEffect(() => {
		let before = '';
		const press = (e) => {
			const typing = e.composedPath()[0].closest?.('input, textarea, select, [contenteditable]');
			const free = !typing && !e.ctrlKey && !e.metaKey && !e.altKey;
			if (e.key === 'k' && (e.ctrlKey || e.metaKey) || e.key === '/' && free) {
				e.preventDefault();
				open('find');
			} else if (e.key === '?' && free) {
				open('menu');
			} else if (free) {
				const to = before === 'g' && places.find((p) => p.key === e.key);
				if (to) go('/portal/' + to.path);
				before = e.key;
			}
		};
		addEventListener('keydown', press);
		return () => removeEventListener('keydown', press);
	}, []);
}

// Fresh says whether what one sees is of now.
function Fresh() {
	const {dead, old} = useStanding(), live = useLiveState();
	const text = dead ? t`No response since ${clock(dead)}: data is out of date`
		: old ? t`Not confirmed by the cluster: data may be stale`
		: live.live ? t`Live` : live.lost ? t`No live updates since ${clock(live.since)}` : t`Connected`;
	return html`<span class=${dead ? 'stale silent' : old ? 'stale' : ''} role="status">${text}</span>`;
}

// Foot: how fresh the page is, what runs, and the calls behind the page.
function Foot() {
	const {paths} = useLastCalls(), {filtered} = useStanding();
	const curl = paths.map((path) => `curl '${location.origin}${path.replaceAll("'", '%27')}'`).join('\n');
	return html`<footer><${Fresh} /><${Tasks} /><${Self} />
		${filtered && html`<span class="badge warn" role="status">${t`some items hidden by permissions`}</span>`}
		<span class="soft zone">${t`Times in ${zone}`}</span>
		${paths.length > 0 && html`<span class="call push">GET ${decodeURI(paths[0])}${paths.length > 1 && t` and ${paths.length - 1} more`}</span>
			<${CopyButton} class="bare copy" text=${curl}>${t`Copy as curl`}<//>`}</footer>`;
}

await loadTexts('ui').catch(() => {}); // then it is English
render(html`<${Shell} />`, document.body);
