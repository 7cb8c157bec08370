// @ts-check
// The dialogs that purge, replay and delete a queue.
import {html, useRef, useState} from '../lib/preact.js';
import {go, segmentOf} from '../ui/address.js';
import {callEach, Names} from '../ui/each.js';
import {Answer, Confirm, Field, Form} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {many, t, zone} from '../ui/text.js';
import {setUnsaved} from '../ui/unsaved.js';
import {inHost, localName, shownName} from './messages-vhosts.js';

/** @typedef {{name: string, ready: number, running: number, retrying: number, blocked: number, delayed?: number, dead?: number}} Group */
/** @typedef {{name: string, revision: number, groups: Group[]}} Queue */
/** @typedef {import('./messages-fields.js').InputEvent} InputEvent */

/** @param {string} queue */
export const queuePath = (queue) => '/v1/mq/queues/' + segmentOf(queue);

/** @param {string} queue */
export const editIdOf = (queue) => 'queue ' + queue;

/** @param {string | undefined} group */
export const groupName = (group) => group || `${t`(default)`}`;

/** @param {Group} group */
const purgeableOf = (group) => group.ready + group.retrying + group.blocked;

/** @type {(group: Group, messages: number) => string} */
const groupWithCount = (group, messages) => `${groupName(group.name)}: ${many(messages, '1 message', '{} messages')}`;

/**
 * Purge empties the consumer groups that the user ticks. One that is created meanwhile is not ticked.
 * @param {{queue: Queue, only?: string, close: () => void}} props only is the group that the user has selected on the page.
 */
export function Purge({queue, only, close}) {
	const [ticked, setTicked] = useState(only ? [only] : queue.groups.map((group) => group.name));
	const deleted = useRef(0);
	const doomed = queue.groups.filter((group) => ticked.includes(group.name));
	const total = doomed.reduce((sum, group) => sum + purgeableOf(group), 0);
	const hasChoice = queue.groups.length > 1 || doomed.length !== ticked.length || doomed.length === 0;

	/** @param {string} name */
	const toggle = (name) => {
		const others = doomed.map((group) => group.name).filter((other) => other !== name);
		setTicked(ticked.includes(name) ? others : [...others, name]);
	};
	const purge = () => callEach(ticked, groupName, async (group) => {
		const purged = await call('POST', queuePath(queue.name) + '/purge', {group});
		deleted.current += purged.messages;
	});
	const done = () => many(deleted.current, '1 message was deleted.', '{} messages were deleted.');

	return html`<${Confirm} danger title=${t`Purge queue ${shownName(queue.name)}?`} verb=${t`Purge`} word=${localName(queue.name)}
			ready=${doomed.length > 0} action=${purge} done=${done} close=${close}>
		${hasChoice && html`<fieldset><legend>${t`Consumer groups to purge`}</legend>${queue.groups.map((group) => html`
			<label class="row" key=${group.name}><input type="checkbox" checked=${ticked.includes(group.name)} onChange=${() => toggle(group.name)} />
				${groupWithCount(group, purgeableOf(group))}</label>`)}</fieldset>`}
		<p>${many(total, '1 message will be deleted.', '{} messages will be deleted.')}
			${' '}${t`Running messages, delayed messages and dead letters are kept.`}</p><//>`;
}

/** @param {{queue: Queue, close: () => void}} props */
export function DeleteQueue({queue, close}) {
	const [revision] = useState(queue.revision);
	const name = shownName(queue.name);
	const messagesOf = (/** @type {Group} */ group) => purgeableOf(group) + group.running + (group.delayed ?? 0) + (group.dead ?? 0);

	const remove = async () => {
		await call('DELETE', `${queuePath(queue.name)}?if_revision=${revision}`);
		setUnsaved(editIdOf(queue.name), undefined);
		go(inHost('/portal/messages'));
	};

	return html`<${Confirm} danger title=${t`Delete queue ${name}?`} verb=${t`Delete`} word=${localName(queue.name)}
			action=${remove} done=${t`Queue ${name} was deleted.`} close=${close}>
		<p>${t`This also deletes its bindings, its webhooks, and these consumer groups with their messages and dead letters:`}</p>
		<${Names} names=${queue.groups.map((group) => groupWithCount(group, messagesOf(group)))} />
		<p>${t`Programs and pipelines that read this queue, or publish to it, will fail.`}</p><//>`;
}

/**
 * Replay has a consumer group read the messages again that a topic has retained.
 * @param {{queue: Queue, group: string, close: () => void}} props
 */
export function Replay({queue, group: selected, close}) {
	const [group] = useState(selected);
	const [chosen, setTopic] = useState('');
	const [time, setTime] = useState('');
	const [skip, setSkip] = useState(false);
	const [typedName, setTypedName] = useState('');
	const skips = Boolean(time) && skip;
	const isConfirmed = !skips || typedName === localName(queue.name);

	const bindings = useGet('/v1/mq/bindings?queue=' + encodeURIComponent(queue.name), {of: 'messages'});
	const bound = /** @type {{bindings: {topic: string}[]} | null} */ (bindings.data)?.bindings ?? [];
	const topics = [...new Set(bound.map((binding) => binding.topic))];
	const topic = chosen || topics[0];
	const settings = /** @type {Record<string, unknown> | null} */ (useGet(topic && '/v1/mq/topics/' + segmentOf(topic), {of: 'messages'}).data);
	const retainsNothing = settings && !settings.keep_age && !settings.keep_messages && !settings.keep_bytes;

	const replay = async () => {
		const start = time ? new Date(time).toISOString() : undefined;
		const moved = await call('POST', queuePath(queue.name) + '/seek', {topic, group, time: start, skip: skips});
		if (moved.messages === 0) throw {detail: t`Nothing was replayed: the topic retains no matching message that the consumer group does not have already.`};
		return moved;
	};
	const done = (/** @type {{messages: number}} */ {messages}) => skips
		? many(messages, '1 message was replayed or skipped.', '{} messages were replayed or skipped.')
		: many(messages, '1 message was replayed.', '{} messages were replayed.');

	const fields = () => html`
		<${Field} name="topic" label=${t`Topic`}><select value=${topic} onChange=${(/** @type {InputEvent} */ e) => setTopic(e.target.value)}>
			${topics.map((name) => html`<option value=${name}>${localName(name)}</option>`)}</select><//>
		${retainsNothing && html`<${NoRetention} topic=${topic} />`}
		<${Field} name="time" label=${t`Start time`} hint=${t`In ${zone}. Leave empty to start with the oldest retained message.`}>
			<input type="datetime-local" step="1" value=${time} onInput=${(/** @type {InputEvent} */ e) => setTime(e.target.value)} /><//>
		${time && html`<label class="row"><input type="checkbox" checked=${skip} onChange=${() => setSkip(!skip)} />
			${t`Skip earlier messages: delete those that are not consumed yet`}</label>`}
		${skips && html`<${ConfirmSkip} queue=${queue} group=${group} typed=${typedName} type=${setTypedName} />`}`;

	return html`<${Form} title=${t`Replay messages`} verb=${skips ? t`Delete earlier messages and replay` : t`Replay`} danger=${skips}
			ready=${Boolean(topic) && !retainsNothing && isConfirmed} submit=${replay} done=${done} close=${close}>
		<p>${t`Consumer group ${groupName(group)} of queue ${shownName(queue.name)} receives the retained messages again that match its bindings, including those it has acknowledged.`}</p>
		<${Answer} of=${bindings} none=${() => topics.length === 0} empty=${t`No bindings. Bind this queue on the page of a topic.`}>${fields}<//><//>`;
}

/**
 * ConfirmSkip gives an upper bound, since the server does not count a group's messages by topic or time.
 * @param {{queue: Queue, group: string, typed: string, type: (text: string) => void}} props
 */
function ConfirmSkip({queue, group, typed, type}) {
	const figures = queue.groups.find(({name}) => name === group);
	const most = figures ? purgeableOf(figures) : 0;

	return html`<p class="note warn">${many(most, 'Up to 1 waiting message will be deleted.', 'Up to {} waiting messages will be deleted.')}
			${' '}${t`Running messages, delayed messages and dead letters are kept.`}</p>
		<${Field} label=${t`Type ${html`<code>${localName(queue.name)}</code>`} to confirm`}>
			<input class="mono" value=${typed} autocomplete="off" spellcheck="false" onInput=${(/** @type {InputEvent} */ e) => type(e.target.value)} /><//>`;
}

/** @param {{topic: string}} props */
const NoRetention = ({topic}) => html`<p class="note warn">${t`This topic retains no messages. With retention, you can replay those that are published from then on.`}
	${' '}<a href="/portal/messages/topics/${segmentOf(topic)}?show=settings">${t`Set its retention`}</a></p>`;
