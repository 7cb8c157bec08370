// @ts-check
// The option force of a change that would undo another one, or break a reference.
import {html, useState} from '../lib/preact.js';
import {t} from '../ui/text.js';

/** @typedef {{errors?: {field?: string, help?: string}[]}} Problem */

/**
 * isConflict reports whether the server has rejected a change because it would undo another.
 * @param {Problem} error
 */
export const isConflict = (error) => Boolean(error.errors?.some((e) => e.field === 'force'));

/** @param {Problem} error */
const breaksReference = (error) => Boolean(error.errors?.some((e) => e.field === 'dependant'));

/**
 * withWarnings gives a response the field that the confirmation of an action shows. Its own warnings are about stale
 * contents, which the pages mark themselves.
 * @param {{problems?: string[]}} response
 */
export const withWarnings = (response) => ({...response, warnings: response.problems});

/**
 * useForce returns the checkbox for a dialog. It appears if the page knows that the change needs force, or once the
 * server has said so. `attempt` makes the change, and `blocked` is true while it is known to fail.
 * @param {boolean} [isNeeded]
 */
export function useForce(isNeeded = false) {
	const [wasRejected, setRejected] = useState(false);
	const [checked, setChecked] = useState(false);
	const isOffered = isNeeded || wasRejected;

	/** @param {(force: boolean) => Promise<any>} send */
	const attempt = (send) => send(isOffered && checked).then(withWarnings, (error) => {
		if (isConflict(error) || breaksReference(error)) setRejected(true);
		throw error;
	});
	const option = isOffered && html`<label class="row">
		<input type="checkbox" name="force" checked=${checked} onChange=${() => setChecked(!checked)} />
		${t`Force: go ahead although this undoes another change or breaks a reference. This is audited.`}</label>`;
	return {attempt, option, blocked: isNeeded && !checked};
}
