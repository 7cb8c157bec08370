// @ts-check
// The dialogs that create a topic and change its settings.
import {html, useState} from '../lib/preact.js';
import {go, segmentOf} from '../ui/address.js';
import {useEdit} from '../ui/edit.js';
import {Managed} from '../ui/managed.js';
import {Form, NameField} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {t} from '../ui/text.js';
import {SpecFields, specOf} from './messages-fields.js';
import {localName, shownName, storedName} from './messages-vhosts.js';

/** @typedef {import('./messages-fields.js').Spec} Spec */
/** @typedef {import('./messages-fields.js').SpecField} SpecField */

const statusFields = ['name', 'kept', 'unrouted', 'pending', 'exchange', 'awaits_binding'];

export const levelNames = () => ({at_least_once: t`at least once`, exactly_once: t`exactly once`, at_most_once: t`at most once`});

/** @returns {SpecField} */
const levelField = () => ({
	name: 'level', label: t`Delivery guarantee`, options: levelNames(),
	hint: t`At least once: a message is redelivered until a consumer acknowledges it.`,
});

/** @returns {SpecField[]} */
const retentionFields = () => [
	{name: 'keep_age', label: t`Retention period`, hint: t`Such as 24h or 7d.`},
	{name: 'keep_messages', label: t`Maximum retained messages`, integer: true},
	{name: 'keep_bytes', label: t`Maximum retained bytes`, integer: true},
];

/** @returns {SpecField[]} */
const otherFields = () => [
	{name: 'order_by', label: t`Ordering key`, hint: t`key, or header:NAME. Messages with the same value are processed one at a time.`},
	{name: 'alternate', label: t`Alternate topic`, hint: t`It receives the messages that match no binding.`},
	{name: 'dedupe_window', label: t`Deduplication window`, usual: '2m'},
	{name: 'max_message_bytes', label: t`Maximum bytes of a message`, integer: true},
	{name: 'description', label: t`Description`, prose: true},
];

/** @param {{close: () => void}} props */
export function NewTopic({close}) {
	const [name, setName] = useState('');
	const [spec, setSpec] = useState(/** @type {Spec} */ ({}));
	const set = (/** @type {Spec} */ fields) => setSpec({...spec, ...fields});

	const create = async () => {
		const segment = segmentOf(storedName(name));
		const topic = await call('PUT', `/v1/mq/topics/${segment}?if_revision=0`, spec);
		go('/portal/messages/topics/' + segment);
		return topic;
	};

	return html`<${Form} title=${t`New topic`} creates verb=${t`Create`} done=${t`Topic ${name} was created.`} ready=${name} submit=${create} close=${close}>
		<${NameField} name="topic name" hint=${t`Such as orders. NATS and MQTT clients need letters, digits, _ and - only.`}>
			<input class="mono" value=${name} spellcheck="false" autofocus
				onInput=${(/** @type {import('./messages-fields.js').InputEvent} */ e) => setName(e.target.value)} /><//>
		<${SpecFields} fields=${[levelField()]} spec=${spec} set=${set} />
		<p class="soft">${t`With at least one of these limits, the topic retains its messages, so that a queue can replay them.`}</p>
		<${SpecFields} fields=${retentionFields()} spec=${spec} set=${set} /><//>`;
}

/** @param {{topic: Spec, close: () => void}} props topic must stay current. */
export function TopicSettings({topic, close}) {
	const stored = {...specOf(topic, statusFields), alternate: topic.alternate && localName(topic.alternate)};
	const edit = useEdit({value: /** @type {Spec} */ (stored), revision: topic.revision});
	const isLog = topic.kind === 'log';
	const others = isLog ? otherFields().filter((field) => field.name !== 'alternate') : [levelField(), ...otherFields()];

	const save = () => {
		const {alternate} = edit.value;
		const spec = {...edit.value, alternate: alternate && storedName(alternate)};
		return call('PUT', `/v1/mq/topics/${segmentOf(topic.name)}?if_revision=${edit.revision}`, spec);
	};

	return html`<${Form} title=${t`Settings of topic ${shownName(topic.name)}`} verb=${t`Save`} done=${t`The settings were saved.`}
			edit=${edit} submit=${save} close=${close}>
		<${Managed} list="topics" item=${topic} explain />
		<p class="soft">${!isLog && t`With at least one of these limits, the topic retains its messages, so that a queue can replay them.`}
			${' '}${t`A lower limit deletes the retained messages that exceed it.`}</p>
		<${SpecFields} fields=${[...retentionFields(), ...others]} spec=${edit.value} set=${edit.set} /><//>`;
}
