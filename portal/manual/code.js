// @ts-check
// Code blocks: highlighting, a copy button, and tabs for the languages of the SDKs.
import {hljs, languages} from '../lib/highlight.js';
import {element} from './dom.js';

/** @type {Record<string, string>} */
const tabNames = {go: 'Go', python: 'Python', ts: 'TypeScript'};
const chosenLanguageKey = 'manual language';

export function decorateCode() {
	for (const [name, language] of Object.entries(languages)) hljs.registerLanguage(name, language);

	const blocks = [...document.querySelectorAll('pre')].map(decorateBlock);
	for (const group of adjacentPrograms(blocks)) addTabs(group);
	showLanguage(localStorage.getItem(chosenLanguageKey));
}

/** @param {HTMLPreElement} pre */
function decorateBlock(pre) {
	const code = /** @type {HTMLElement} */ (pre.firstElementChild), text = code.textContent;
	const language = code.className.replace('language-', '');
	if (hljs.getLanguage(language)) hljs.highlightElement(code);

	const button = element('button', {className: 'copy'}, 'Copy');
	button.addEventListener('click', async () => {
		await copy(language === 'console' ? commandsIn(text) : text);
		button.textContent = 'Copied';
		setTimeout(() => { button.textContent = 'Copy'; }, 1500);
	});

	const block = element('div', {className: 'code'}, button);
	block.dataset.language = language;
	pre.tabIndex = 0;
	pre.replaceWith(block);
	block.append(pre);
	return block;
}

/**
 * Returns the commands of a terminal session, without prompts and output, so that they can be pasted into a shell.
 * @param {string} session
 */
function commandsIn(session) {
	let commands = '', continues = false, endOfInput = '';
	for (const line of session.split('\n')) {
		if (endOfInput) {
			commands += `${line}\n`;
			if (line === endOfInput) endOfInput = '';
		} else if (continues || line.startsWith('$ ')) {
			commands += `${continues ? line : line.slice(2)}\n`;
			continues = line.endsWith('\\');
			endOfInput = line.match(/(?<!<)<<-? ?['"]?(\w+)/)?.[1] ?? '';
		}
	}
	return commands;
}

/** @param {string} text */
async function copy(text) {
	if (navigator.clipboard) return navigator.clipboard.writeText(text);

	// Browsers hide the Clipboard API from a page that another machine serves without TLS.
	const fill = (/** @type {ClipboardEvent} */ event) => {
		event.clipboardData?.setData('text/plain', text);
		event.preventDefault();
	};
	document.addEventListener('copy', fill, {once: true});
	document.execCommand('copy');
}

/** @param {HTMLElement} block */
const languageOf = (block) => block.dataset.language ?? '';

/**
 * Returns the runs of blocks that show one example in several languages.
 * @param {HTMLElement[]} blocks
 */
function adjacentPrograms(blocks) {
	/** @type {HTMLElement[][]} */
	const groups = [];
	for (const block of blocks.filter((b) => languageOf(b) in tabNames)) {
		const group = groups.at(-1) ?? [];
		const belongs = group.at(-1)?.nextElementSibling === block && !group.map(languageOf).includes(languageOf(block));
		if (belongs) group.push(block);
		else groups.push([block]);
	}
	return groups.filter((group) => group.length > 1);
}

/** @param {HTMLElement[]} group */
function addTabs(group) {
	const tabs = group.map((block) => {
		const tab = element('button', {role: 'tab', value: languageOf(block)}, tabNames[languageOf(block)]);
		tab.addEventListener('click', () => chooseLanguage(tab));
		return tab;
	});

	const example = element('div', {className: 'example'}, element('div', {role: 'tablist', ariaLabel: 'Language'}, ...tabs));
	group[0].replaceWith(example);
	example.append(...group);
}

/**
 * All examples follow the choice. Those above change their height, which must not move the tab from under the pointer.
 * @param {HTMLButtonElement} tab
 */
function chooseLanguage(tab) {
	const before = tab.getBoundingClientRect().top;
	localStorage.setItem(chosenLanguageKey, tab.value);
	showLanguage(tab.value);
	scrollBy(0, tab.getBoundingClientRect().top - before);
}

/**
 * Shows a language in each example, or the first one where it is missing.
 * @param {string | null} language
 */
function showLanguage(language) {
	for (const example of document.querySelectorAll('.example')) {
		const blocks = [.../** @type {NodeListOf<HTMLElement>} */ (example.querySelectorAll('.code'))];
		const shown = Math.max(0, blocks.findIndex((block) => languageOf(block) === language));
		blocks.forEach((block, i) => { block.hidden = i !== shown; });
		example.querySelectorAll('[role=tab]').forEach((tab, i) => { tab.ariaSelected = String(i === shown); });
	}
}
