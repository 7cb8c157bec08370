// @ts-check
// Adds to a page of the manual what needs a script. The page can be read without it.
import {decorateCode} from './code.js';
import {byId, element} from './dom.js';
import {startSearch} from './search.js';

/** The theme is stored where the portal stores it, so both look alike. */
function startThemeChoice() {
	const select = byId('theme', HTMLSelectElement);
	const apply = () => {
		select.value = localStorage.getItem('scheme') ?? '';
		document.documentElement.style.colorScheme = select.value;
	};
	select.addEventListener('change', () => {
		if (select.value) localStorage.setItem('scheme', select.value);
		else localStorage.removeItem('scheme');
		apply();
	});
	addEventListener('storage', apply);
	apply();
}

/** On a phone, a button shows the sidebar. */
function startSidebar() {
	const button = byId('menu', HTMLButtonElement), sidebar = byId('sidebar', HTMLElement);
	const showCurrentPage = () => {
		const current = sidebar.querySelector('[aria-current]');
		if (current instanceof HTMLElement) sidebar.scrollTop = current.offsetTop - sidebar.clientHeight / 2;
	};
	button.addEventListener('click', () => {
		button.ariaExpanded = String(button.ariaExpanded !== 'true');
		showCurrentPage();
	});
	showCurrentPage();
}

/** A click on a heading gives a link to its section. */
function linkHeadings() {
	for (const heading of document.querySelectorAll('main :is(h2, h3, h4):not(:has(a))')) {
		heading.append(element('a', {href: `#${heading.id}`}, ...heading.childNodes));
	}
}

startThemeChoice();
startSidebar();
startSearch();
linkHeadings();
decorateCode();
// The keyboard can scroll a wide table only if it can focus it.
for (const table of document.querySelectorAll('table')) table.tabIndex = 0;
