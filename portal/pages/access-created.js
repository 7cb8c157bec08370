// @ts-check
// The choice of what becomes of the credentials that a token or key has created, when it is revoked.
import {html} from '../lib/preact.js';
import {t} from '../ui/text.js';

/**
 * The value is the name of the request's field that says so, or '' to let the server reject the request and list them.
 * @param {{value: string, set: (value: string) => void}} props
 */
export function CreatedChoice({value, set}) {
	/** @type {(field: string, text: unknown) => unknown} */
	const option = (field, text) => html`<label class="row">
		<input type="radio" name="created" checked=${value === field} onChange=${() => set(field)} />${text}</label>`;

	return html`<div class="choices" role="radiogroup" aria-label=${t`If it has created tokens or keys:`}>
		<span>${t`If it has created tokens or keys:`}</span>
		${option('', t`Stop and list them`)}
		${option('cascade', t`Revoke them too`)}
		${option('keep_created', t`Keep them`)}</div>`;
}
