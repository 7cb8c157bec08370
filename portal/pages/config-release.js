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

/**
 * requestOf describes a release both as a request and as the step of a transaction.
 * @param {Address} at
 * @param {Choice} choice
 * @param {NewContent} [content] Without one, the server takes the draft.
 */
function requestOf(at, {to, comment, time, name, rule}, content) {
	if (to === 'some') {
		const path = `${itemPath(at)}/gray/${encodeURIComponent(name)}`;
		return {step: 'config.gray', method: 'PUT', path, body: {name, rule, comment, ...content ?? {draft: true}}};
	}

	const due = to === 'later' ? new Date(time).toISOString() : undefined;
	return {step: 'config.publish', method: 'POST', path: `${itemPath(at)}/publish`, body: {at: due, comment, ...content}};
}

/**
 * release publishes on condition that the item is as it was reviewed. The draft ends with it, and the canary releases if
 * the user has chosen so.
 * @param {Address} at
 * @param {Item | undefined} seen
 * @param {NewContent | undefined} content Without one, the server takes the draft.
 * @param {Choice} choice
 * @param {boolean} force
 */
export function release(at, seen, content, choice, force) {
	const revision = seen?.revision ?? 0;
	const ended = choice.to === 'all' && choice.endGray ? seen?.gray ?? [] : [];
	const endings = ended.map(({name}) => ({do: 'config.gray_drop', with: {...at, name}}));
	const replacesDraft = Boolean(content) && hasDraft(seen);
	if (force) return releaseByForce(at, revision, content, choice, {replacesDraft, endings});

	const {step, method, path, body} = requestOf(at, choice, content);
	const followers = replacesDraft ? [{do: 'config.discard', with: at}, ...endings] : endings;
	if (followers.length === 0) return call(method, `${path}?if_revision=${revision}`, body);

	return call('POST', '/v1/txn', {steps: [{do: step, with: {...at, ...body, if_revision: revision}}, ...followers]});
}

/**
 * releaseByForce needs several requests, because a transaction rejects force. A text that replaces the draft is saved as
 * the draft first, so that the audit log records what it undoes.
 * @param {Address} at
 * @param {number} revision
 * @param {NewContent | undefined} content
 * @param {Choice} choice
 * @param {{replacesDraft: boolean, endings: object[]}} besides
 */
async function releaseByForce(at, revision, content, choice, {replacesDraft, endings}) {
	if (replacesDraft) {
		({revision} = await call('PUT', `${itemPath(at)}/draft?if_revision=${revision}`, {...content, force: true}));
	}

	const {method, path, body} = requestOf(at, choice, replacesDraft ? undefined : content);
	const item = await call(method, `${path}?if_revision=${revision}`, {...body, force: true}).catch((error) => {
		throw replacesDraft ? {detail: t`Your text was saved as the draft, but publishing it failed: ${error.detail}`} : error;
	});
	if (endings.length === 0) return item;

	await call('POST', '/v1/txn', {steps: endings}).catch((error) => {
		throw {detail: t`The change was published, but ending the canary releases failed: ${error.detail}`};
	});
	return item;
}
