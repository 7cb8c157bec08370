// @ts-check
// What became of the user's actions. A page shows a failure where it has a good place, with `Problem`. Every other
// outcome appears here, above the footer, so none is lost when a page has no such place or its dialog has closed.
import {html, useLayoutEffect, useRef} from '../lib/preact.js';
import {Signal, useSignal} from './signal.js';
import {t} from './text.js';

/** @typedef {{status?: number, code?: string, title?: string, detail?: string}} Problem */
/** @typedef {{is: 'good' | 'warn' | 'bad', text: unknown}} Outcome */

const successShownMs = 5000;
const pageMayShowMs = 100;
const mostShown = 4;

/** @type {Outcome[]} */
let outcomes = [];
const outcomesChanged = new Signal();

/** @type {WeakSet<Problem>} */
const shownProblems = new WeakSet();

/** @param {Outcome[]} next */
function setOutcomes(next) {
	outcomes = next.slice(-mostShown);
	outcomesChanged.notify();
}

const dismiss = (/** @type {Outcome} */ outcome) => setOutcomes(outcomes.filter((other) => other !== outcome));

/** clearOutcomes removes what earlier actions have left, which would be taken for the outcome of the next one. */
export const clearOutcomes = () => setOutcomes([]);

/**
 * reportSuccess shows a sentence for a few seconds.
 * @param {unknown} text
 */
export function reportSuccess(text) {
	const outcome = /** @type {const} */ ({is: 'good', text});
	setOutcomes([...outcomes, outcome]);
	setTimeout(() => dismiss(outcome), successShownMs);
}

/**
 * reportWarnings shows the warnings of a response until the user dismisses them.
 * @param {{warning?: unknown, warnings?: unknown[]}} response
 */
export function reportWarnings(response) {
	const texts = [response.warning, ...response.warnings ?? []].filter((text) => text && typeof text === 'string');
	for (const text of texts) setOutcomes([...outcomes, {is: 'warn', text}]);
}

/**
 * reportFailure shows a problem until the user dismisses it, unless the page shows it first.
 * @param {Problem} problem
 */
export function reportFailure(problem) {
	setTimeout(() => {
		if (!shownProblems.has(problem)) setOutcomes([...outcomes, {is: 'bad', text: problem.detail || problem.title}]);
	}, pageMayShowMs);
}

/**
 * useShownProblem tells reportFailure that a component shows the problem.
 * @param {Problem | null | undefined | false} problem
 */
export function useShownProblem(problem) {
	useLayoutEffect(() => { if (problem) shownProblems.add(problem); }, [problem]);
}

/**
 * problemOf turns anything that was thrown into a problem document.
 * @param {unknown} error
 * @returns {Problem}
 */
export function problemOf(error) {
	if (error instanceof Error) return {detail: error.message};
	return typeof error === 'object' && error ? error : {detail: String(error)};
}

// A page should leave no promise unhandled, and its tests fail if it does. The user still learns of the failure.
addEventListener('unhandledrejection', (event) => reportFailure(problemOf(event.reason)));

export function Outcomes() {
	const ref = /** @type {{current: HTMLElement}} */ (useRef());
	useSignal(outcomesChanged);

	// A popover covers only the dialogs that were open when it was shown.
	useLayoutEffect(() => {
		ref.current.togglePopover(false);
		ref.current.togglePopover(outcomes.length > 0);
	}, [outcomes]);

	return html`<div ref=${ref} class="toasts" popover="manual">${outcomes.map((outcome) => html`
		<div key=${outcome} class="note ${outcome.is}"><span role=${outcome.is === 'bad' ? 'alert' : 'status'}>${outcome.text}</span>
			${outcome.is !== 'good' && html`<button class="bare" onClick=${() => dismiss(outcome)}>${t`Dismiss`}</button>`}</div>`)}</div>`;
}
