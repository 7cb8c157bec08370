// @ts-check
// The deletion of an item, which can be forced once the server has rejected it for the sake of a dependant.
import {html, useState} from '../lib/preact.js';
import {call} from '../ui/server.js';
import {t} from '../ui/text.js';
import {itemPath} from './config-data.js';

/**
 * useDeletion returns the request, and the checkbox for its dialog.
 * @param {{area: string, group: string, key: string}} at
 * @param {number | string} revision
 */
export function useDeletion(at, revision) {
	const [breaksDependant, setBreaksDependant] = useState(false);
	const [force, setForce] = useState(false);

	const remove = () => call('DELETE', `${itemPath(at)}?if_revision=${revision}${force ? '&force=true' : ''}`).catch((error) => {
		if (error.errors?.some((/** @type {{field?: string}} */ e) => e.field === 'dependant')) setBreaksDependant(true);
		throw error;
	});
	const forceOption = breaksDependant && html`<label class="row">
		<input type="checkbox" checked=${force} onChange=${() => setForce(!force)} />
		${t`Force: delete although another item becomes invalid. This is audited.`}</label>`;
	return {remove, forceOption};
}
