// @ts-check
// The requests that give a reviewed content to clients: now, at a scheduled time, or as a canary release.
import {call} from '../ui/server.js';
import {t} from '../ui/text.js';
import {itemPath} from './config-data.js';

/** @typedef {import('./config-stored.js').Address} Address */
/** @typedef {import('./config-stored.js').Item} Item */
/** @typedef {{content: unknown, secret?: boolean}} NewContent */
/**
 * @typedef {object} Choice
 * @property {'all' | 'later' | 'some'} to
 * @property {string} comment
 * @property {string} time For later, in the browser's zone.
 * @property {boolean} endGray For all.
 * @property {string} name For some.
 * @property {import('./config-rule.js').Rule} rule For some.
 */

// A manifest stores such a draft for a secret without a value. It cannot be discarded, and the first release removes it.
const placeholderComment = 'placeholder for the value that a manifest has hidden';

/**
 * hasDraft reports whether an item has a draft that somebody has written.
 * @param {Item} [item]
 */
export const hasDraft = (item) => Boolean(item?.draft) && item?.draft?.comment !== placeholderComment;

const canaryPath = (/** @type {string} */ name) => `gray/${encodeURIComponent(name)}`;

/**
 * requestOf describes a release both as a request and as the step of a transaction.
 * @param {Address} at
 * @param {Choice} choice
 * @param {NewContent} [content] Without one, the server takes the draft.
 */
function requestOf(at, {to, comment, time, name, rule}, content) {
	if (to === 'some') {
		const path = `${itemPath(at)}/${canaryPath(name)}`;
		return {step: 'config.gray', method: 'PUT', path, body: {name, rule, comment, ...content ?? {draft: true}}};
	}

	const due = to === 'later' ? new Date(time).toISOString() : undefined;
	return {step: 'config.publish', method: 'POST', path: `${itemPath(at)}/publish`, body: {at: due, comment, ...content}};
}

/**
 * release publishes on condition that the item is as it was reviewed. The draft ends with it, and the canary releases if
 * the user has chosen so. They end last, so a rejected release changes nothing.
 * @param {Address} at
 * @param {Item | undefined} seen
 * @param {NewContent | undefined} content Without one, the server takes the draft.
 * @param {Choice} choice
 * @param {boolean} force
 */
export async function release(at, seen, content, choice, force) {
	const revision = seen?.revision ?? 0;
	const replacesDraft = Boolean(content) && hasDraft(seen);
	const canaries = choice.to === 'all' && choice.endGray ? seen?.gray?.map((gray) => gray.name) ?? [] : [];
	if (force && replacesDraft) {
		const item = await releaseThroughDraft(at, revision, content, choice);
		return endContents(item, canaries.map(canaryPath), force);
	}

	// In a transaction, no client gets anything else in between. But it rejects force, and needs a permission of its own.
	const {step, method, path, body} = requestOf(at, choice, content);
	if (canaries.length > 0 && !force) {
		const steps = [
			{do: step, with: {...at, ...body, if_revision: revision}},
			...canaries.map((name) => ({do: 'config.gray_drop', with: {...at, name}})),
			...replacesDraft ? [{do: 'config.discard', with: at}] : [],
		];
		const response = await call('POST', '/v1/txn', {steps}).catch((error) => {
			if (error.status !== 403) throw error;
		});
		if (response) return response;
	}

	const item = await call(method, `${path}?if_revision=${revision}`, {...body, force});
	const draft = replacesDraft && item.draft ? ['draft'] : [];
	return endContents(item, [...canaries.map(canaryPath), ...draft], force);
}

/**
 * releaseThroughDraft forces a text that replaces the draft. It becomes the draft first, so that the audit log records
 * what it undoes.
 * @param {Address} at
 * @param {number} revision
 * @param {NewContent | undefined} content
 * @param {Choice} choice
 */
async function releaseThroughDraft(at, revision, content, choice) {
	const drafted = await call('PUT', `${itemPath(at)}/draft?if_revision=${revision}`, {...content, force: true});

	const {method, path, body} = requestOf(at, choice);
	return call(method, `${path}?if_revision=${drafted.revision}`, {...body, force: true}).catch((error) => {
		throw {detail: t`Your text was saved as the draft, but publishing it failed: ${error.detail}`};
	});
}

/**
 * endContents deletes drafts and canary releases of an item that has just been published, and returns that item.
 * @param {Item} item
 * @param {string[]} paths Below that of the item.
 * @param {boolean} force
 */
async function endContents(item, paths, force) {
	let {revision} = item;
	for (const path of paths) {
		({revision} = await call('DELETE', `${itemPath(item)}/${path}?if_revision=${revision}&force=${force}`).catch((error) => {
			throw {detail: t`The change was published, but the draft or a canary release is still there: ${error.detail}`};
		}));
	}
	return item;
}
