// @ts-check
// What a release or a deletion does to the other contents of its item.
import {html} from '../lib/preact.js';
import {moment, t} from '../ui/text.js';
import {whoGets} from './config-data.js';

/** @typedef {import('./config-stored.js').Item} Item */

/**
 * StayBehind names the clients whom a release for everybody does not reach.
 * @param {{gray?: Item['gray']}} props
 */
export const StayBehind = ({gray = []}) => gray.length > 0 && html`<div class="note warn">${gray.map((g) => html`<div>
	${t`Does not apply to clients of canary release ${html`<strong class="mono">${g.name}</strong>`}`}${g.rule && ` (${whoGets(g.rule)})`}.</div>`)}</div>`;

/**
 * HoldsSchedule warns that a scheduled release is not published after a release that it would undo.
 * @param {{item?: Item}} props
 */
export const HoldsSchedule = ({item}) => item?.scheduled && html`<div class="note warn">
	${t`If the release scheduled for ${moment(item.scheduled.at)} would undo this one, it waits until you replace or cancel it.`}</div>`;

/**
 * losesSchedule reports whether a deletion needs force, because the content of the scheduled release is nowhere else.
 * @param {Item} [item]
 */
export const losesSchedule = (item) => Boolean(item?.scheduled) && item?.scheduled?.hash !== item?.release?.hash;

/**
 * DeletionEffects says what clients get after the deletion of an item, and what is lost with it.
 * @param {{item: Item}} props
 */
export function DeletionEffects({item: {scheduled, gray = [], draft, schema}}) {
	const lost = [
		scheduled && t`The release scheduled for ${moment(scheduled.at)}`,
		...gray.map((g) => t`The canary release ${g.name} (${whoGets(g.rule)})`),
		draft && t`The draft by ${draft.actor}`,
		schema && t`The JSON Schema`,
	].filter(Boolean);

	return html`<p class="soft">
			${t`Clients will receive the inherited value, if there is one. The history is kept for a limited time, and you can roll back to any release in it.`}</p>
		${lost.length > 0 && html`<div class="note warn">${t`This also deletes the following, which no rollback restores:`}
			<ul>${lost.map((text) => html`<li>${text}</li>`)}</ul></div>`}`;
}
