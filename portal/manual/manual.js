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

/**
 * A phone shows each row as a block, in which the cells need the names of their columns.
 * @param {HTMLTableElement} table
 */
function prepareTable(table) {
	const [head, ...rows] = table.rows;
	for (const cell of rows.flatMap((row) => [...row.cells])) cell.dataset.column = head.cells[cell.cellIndex].textContent;
	table.tabIndex = 0; // so that the keyboard can scroll it
}

startThemeChoice();
startSidebar();
startSearch();
linkHeadings();
decorateCode();
document.querySelectorAll('table').forEach(prepareTable);
