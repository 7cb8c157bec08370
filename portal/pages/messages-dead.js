// @ts-check
// The dead letters of a consumer group.
import {html, useMemo, useState} from '../lib/preact.js';
import {Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {useModule} from '../ui/modules.js';
import {Confirm, Form} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {many, num, t} from '../ui/text.js';
import {Content, Drawer, isFormattable, messageColumns, readable, unlistedFields} from './messages-parts.js';
import {groupName, queuePath} from './messages-queue-dialogs.js';
import {shownName} from './messages-vhosts.js';

/**
 * @typedef {{id: string, key?: string, unique_id?: string, headers?: object, priority?: number, reply_to?: string, text?: string,
 *   attempt?: number, death: {reason: string}}} Letter
 */

/** @typedef {{consume: boolean, publish: boolean, delete: boolean}} Rights */

/** @param {{url: URL, queue: string, group: string, count?: number, may: Rights}} props */
export function DeadLetters({url, queue, group, count = 0, may}) {
	const [dialog, setDialog] = useState(/** @type {unknown} */ (null));
	const close = () => setDialog(null);
	const path = queuePath(queue) + '/dead';

	/**
	 * The server passes over IDs that are no longer dead letters, and only its count tells of that.
	 * @type {(how: 'redrive' | 'delete', letters: Letter[], message?: object) => Promise<void>}
	 */
	const move = async (how, letters, message) => {
		const moved = await call('POST', `${path}/${how}`, {group, ids: letters.map((letter) => letter.id), message});
		const missing = letters.length - moved.messages;
		if (missing === 0) return;

		if (letters.length === 1) throw {detail: t`Nothing was done: somebody has already deleted or redriven this dead letter.`};
		throw {detail: t`Somebody had already deleted or redriven ${num(missing)} of these ${num(letters.length)} dead letters. The action applied to the other ${num(moved.messages)}.`};
	};

	const redrive = {
		name: t`Redrive`,
		write: (/** @type {Letter[]} */ letters) => move('redrive', letters),
		done: (/** @type {Letter[]} */ letters) => redriven(letters.length),
	};

	/** @param {Letter[]} letters */
	const remove = (letters) => setDialog(html`<${Confirm} danger title=${many(letters.length, 'Delete 1 dead letter?', 'Delete {} dead letters?')} verb=${t`Delete`}
			action=${() => move('delete', letters)} done=${many(letters.length, '1 message was deleted.', '{} messages were deleted.')} close=${close}>
		<p>${t`They are deleted for good from consumer group ${groupName(group)} of queue ${shownName(queue)}.`}</p>
		<${Names} names=${letters.map((letter) => letter.id)} /><//>`);

	/** @param {Letter} letter */
	const open = (letter) => setDialog(!may.consume ? html`<${Drawer} message=${letter} close=${close} />`
		: html`<${DeadLetter} letter=${letter} editable=${may.publish} close=${close}
			redrive=${(/** @type {object | undefined} */ message) => move('redrive', [letter], message)} />`);

	const columns = [
		...messageColumns(),
		{name: 'reason', head: t`Reason`, value: (/** @type {Letter} */ letter) => letter.death.reason},
		{name: 'attempts', head: t`Deliveries`, value: (/** @type {Letter} */ letter) => letter.attempt, num: true},
	];
	const actions = [may.consume && redrive, may.delete && {name: t`Delete …`, danger: true, run: remove}].filter(Boolean);

	return html`${count > 0 && may.consume && html`<p data-writes class="soft">${t`Select dead letters to redrive them to their queue, or to delete them. Open one to correct its content first.`}</p>`}
		<${List} url=${url} path=${`${path}?${new URLSearchParams({group})}`} field="messages" every=${3000} columns=${columns} unlisted=${unlistedFields}
			idOf=${(/** @type {Letter} */ letter) => letter.id} open=${open} empty=${t`No dead letters.`}
			actions=${actions.length > 0 && actions} />
		${dialog}`;
}

/** @param {number} count */
const redriven = (count) => many(count, '1 dead letter was redriven.', '{} dead letters were redriven.');

/**
 * DeadLetter delivers one again, with other content if the user has edited it. Otherwise no content is sent, so that
 * neither the formatting of JSON nor the description of a binary body can take the place of what is stored.
 * @param {{letter: Letter, editable: boolean, redrive: (message?: object) => Promise<void>, close: () => void}} props
 */
function DeadLetter({letter, editable, redrive, close}) {
	const shown = useMemo(() => letter.text === undefined ? undefined : readable(letter.text), [letter]);
	const [text, setText] = useState(shown);
	const editor = /** @type {{default: Function} | null} */ (useModule(() => import('../ui/editor.js')));
	const isEdited = text !== shown;

	const {key, unique_id: id, headers, priority, reply_to} = letter;
	const submit = () => redrive(isEdited ? {key, id, headers, priority, reply_to, text} : undefined);

	const body = shown === undefined || !editable ? undefined : html`<p data-writes class="soft">${t`You can correct it before the redrive.`}</p>
		${editor ? html`<${editor.default} value=${shown} language=${isFormattable(shown) ? 'json' : 'text'} label=${t`Content`} change=${setText} />` : html`<div class="wait"></div>`}`;

	return html`<${Form} kind="drawer" title=${t`Dead letter ${letter.id}`} verb=${isEdited ? t`Redrive with changes` : t`Redrive`}
			submit=${submit} done=${redriven(1)} close=${close}>
		<${Content} message=${letter} body=${body} />
		${shown === undefined && html`<p data-writes class="soft">${t`Binary content cannot be edited here. A redrive delivers it unchanged.`}</p>`}<//>`;
}
