// @ts-check
// An action on several selected items, of which some may fail.
import {html} from '../lib/preact.js';
import {problemOf} from './outcomes.js';
import {num, t} from './text.js';

const mostAtOnce = 4; // browsers open six connections to a server
const mostNamed = 5;

/** @type {WeakMap<unknown[], Set<unknown>>} */
const succeededIn = new WeakMap();

/**
 * callEach runs an action for every item, and then throws a problem that names those that failed. If the user tries
 * again with the same array, as a dialog does, the items that have succeeded are left out.
 * @template Item
 * @param {Item[]} items
 * @param {(item: Item) => string} nameOf
 * @param {(item: Item) => Promise<unknown>} action
 */
export async function callEach(items, nameOf, action) {
	const succeeded = succeededIn.get(items) ?? new Set();
	succeededIn.set(items, succeeded);

	/** @type {{item: Item, problem: import('./outcomes.js').Problem}[]} */
	const failures = [];
	const waiting = items.filter((item) => !succeeded.has(item)).values();
	const work = async () => {
		for (const item of waiting) {
			await action(item).then(() => succeeded.add(item), (error) => failures.push({item, problem: problemOf(error)}));
		}
	};
	await Promise.all(Array.from({length: mostAtOnce}, work));

	if (failures.length === 0) {
		succeededIn.delete(items);
		return;
	}
	if (items.length === 1) throw failures[0].problem;

	const reasons = failures.slice(0, mostNamed).map(({item, problem}) => `${nameOf(item)}: ${problem.detail}`);
	if (failures.length > mostNamed) reasons.push('…');
	throw {detail: [t`${num(failures.length)} of ${num(items.length)} failed.`, ...reasons].join('\n')};
}

/**
 * Names lists all the items that a confirmation is about.
 * @param {{names: string[]}} props
 */
export const Names = ({names}) => html`<ul class="names mono" tabindex="0" aria-label=${t`Selected items`}>
	${names.map((name) => html`<li>${name}</li>`)}</ul>`;
