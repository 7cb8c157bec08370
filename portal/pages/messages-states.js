// @ts-check
// The states of a queue's messages, and why a consumer group has dropped messages.
import {html} from '../lib/preact.js';
import {Badge, When} from '../ui/parts.js';
import {num, t} from '../ui/text.js';

/** @typedef {'ready' | 'running' | 'retrying' | 'blocked' | 'delayed' | 'dead'} State */
/** @typedef {{state: State, blocked_by?: string, due?: string, holder?: {member?: string, left: string}}} Message */
/** @typedef {{by_reason: Record<string, number>, last_reason: string, last: string}} Drops */

/** @type {() => Record<State, string>} */
export const stateNames = () => ({
	ready: t`Ready`, running: t`Running`, retrying: t`Retrying`, blocked: t`Blocked`, delayed: t`Delayed`, dead: t`Dead`,
});

/** @type {Partial<Record<State, string>>} */
const tones = {retrying: 'warn', blocked: 'warn', dead: 'bad'};

/** @param {Message} message */
function detailOf({state, blocked_by, due, holder}) {
	switch (state) {
	case 'running':
		return t`delivered to ${holder?.member || t`an unnamed consumer`}`;
	case 'retrying':
		return t`redelivery in ${holder?.left}`;
	case 'blocked':
		return t`waits for ${blocked_by}`;
	case 'delayed':
		return html`<${When} at=${due} />`;
	default:
		return '';
	}
}

/** @param {{message: Message}} props */
export function MessageState({message}) {
	return html`<${Badge} is=${tones[message.state]}>${stateNames()[message.state]}<//> <span class="soft">${detailOf(message)}</span>`;
}

/** @param {string} reason */
function causeOf(reason) {
	/** @type {Record<string, string>} */
	const causes = {
		queue_full: t`The queue was full, and made room for newer messages.`,
		expired: t`The TTL passed, and the queue keeps no dead letters.`,
		dead_letters_off: t`The delivery failed, and the queue keeps no dead letters.`,
		dead_letter_limit: t`There were too many dead letters.`,
		dead_letter_retention: t`Dead letters were older than their retention period.`,
		dead_letter_unrouted: t`The dead-letter exchange had no matching binding.`,
		purged: t`A user purged or deleted them.`,
		cancelled: t`A user cancelled them before they were due.`,
		seek: t`A replay skipped them.`,
		replayed: t`A replayed copy replaced a dead letter.`,
		stream_limit: t`The stream reached one of its limits.`,
		filtered: t`The filter of the JetStream consumer changed.`,
	};
	return causes[reason] ?? reason;
}

/** @param {{drops: Drops}} props */
export function DropReasons({drops}) {
	return html`<section><h2>${t`Dropped messages`}</h2><dl class="pairs">${Object.entries(drops.by_reason).map(([reason, count]) => html`
		<dt>${num(count)}</dt>
		<dd>${causeOf(reason)} ${reason === drops.last_reason && html`<span class="soft"><${When} at=${drops.last} /></span>`}</dd>`)}</dl></section>`;
}
