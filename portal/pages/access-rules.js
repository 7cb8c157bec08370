// @ts-check
// Says in words what the rules in a form cover, while they are typed.
import {html} from '../lib/preact.js';
import {useCheck} from '../ui/server.js';
import {t} from '../ui/text.js';

/**
 * @typedef {{error?: string, warning?: string, deny?: boolean, actions: string[], kind: string, match: string,
 *   name?: string, end?: string, area?: string, via?: string[], from?: string[]}} Explanation
 */

/** @param {string[]} actions */
function describeActions(actions) {
	/** @type {Record<string, unknown>} */
	const words = {
		read: t`reading`, watch: t`watching`, write: t`writing and deleting`, delete: t`deleting`, draft: t`drafting`,
		publish: t`publishing`, consume: t`consuming`, admin: t`administering`,
	};
	return actions.map((action) => words[action]).join(', ');
}

/** @param {Explanation} rule */
function describeNames({kind, match, name, end}) {
	if (kind === '*') return t`everything`;
	if (match === 'filter') return t`every MQTT topic that matches “${name}”`;
	if (kind === 'mqtt') return t`every MQTT topic`;
	if (match === 'name') return t`only the ${kind} named “${name}”`;
	if (match === 'prefix') return t`every ${kind} whose name begins with “${name}”`;
	if (match === 'range') return t`every ${kind} from “${name}” to before “${end}”`;
	return t`every ${kind}, whatever its name`;
}

/** @param {Explanation} rule */
function describe(rule) {
	const actions = describeActions(rule.actions), names = describeNames(rule);
	return [
		rule.deny ? t`Denies ${actions}: ${names}.` : t`Allows ${actions}: ${names}.`,
		rule.match === 'filter' && /%[uc]/.test(rule.name ?? '') && t`%u stands for the user’s name, and %c for the client ID.`,
		rule.kind === 'mqtt' && rule.deny && t`In other protocols, it closes each topic that can have such messages.`,
		rule.area && t`It also applies in the areas below ${rule.area}.`,
		rule.via?.length && t`Only through ${rule.via.join(', ')}.`,
		rule.from?.length && t`Only from ${rule.from.join(', ')}.`,
	].filter(Boolean).join(' ');
}

/** @param {{rules: string[]}} props */
export function RuleMeanings({rules}) {
	const explained = /** @type {{rules?: Explanation[]} | null} */ (useCheck('/v1/auth/rules/explain', rules.length > 0 && {rules}));
	return html`<ol aria-live="polite">${explained?.rules?.map((rule) => html`<li>
		${rule.error ? html`<span class="bad">${rule.error}</span>` : describe(rule)}
		${rule.warning && html`<p class="note warn">${rule.warning}</p>`}</li>`)}</ol>`;
}
