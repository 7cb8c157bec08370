// Settings of a queue. What is left empty has the default that stands in the field.
import {html, useLayoutEffect, useState} from '../lib/preact.js';
import {Conflict, useEdit} from '../ui/edit.js';
import {Problem} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {t} from '../ui/text.js';
import {isSame} from '../ui/values.js';
import {SpecFields, specOf} from './messages-fields.js';
import {editIdOf, queuePath} from './messages-queue-dialogs.js';

const statusFields = ['name', 'groups', 'amqp', 'paused'];

const fields = () => [
	{name: 'ack_wait', label: t`Acknowledgement timeout`, usual: '5s'},
	{name: 'max_deliveries', label: t`Maximum delivery attempts`, usual: '16', integer: true},
	{name: 'ttl', label: t`Message TTL`, usual: t`never`},
	{name: 'max_messages', label: t`Maximum messages`, usual: t`no limit`, integer: true},
	{name: 'max_bytes', label: t`Maximum bytes`, usual: '1073741824', integer: true},
	{name: 'rate', label: t`Maximum deliveries per minute`, usual: t`no limit`, integer: true},
	{name: 'max_unacked', label: t`Maximum unacknowledged messages`, usual: t`no limit`, integer: true},
	{name: 'dead_max_messages', label: t`Maximum dead letters`, usual: t`reject publishes at 1000000`, integer: true},
	{name: 'dead_max_bytes', label: t`Maximum bytes of dead letters`, usual: t`reject publishes at 1 GiB`, integer: true},
	{name: 'dead_retention', label: t`Dead letter retention`, usual: t`no limit; 336h if expired`},
	{name: 'dedupe_window', label: t`Deduplication window`, usual: '2m'},
	{name: 'description', label: t`Description`, prose: true},
	{name: 'when_full', label: t`When the queue is full`, options: {refuse: t`reject new messages`, drop_oldest: t`drop the oldest messages`}},
];

export function Settings({queue: loaded, readOnly}) {
	const {busy, error, run} = useAction();
	const [saved, setSaved] = useState(null); // until the page has loaded it, the next edit would begin at the old revision
	const queue = saved?.revision > loaded.revision ? saved : loaded;
	const edit = useEdit({id: editIdOf(queue.name), value: specOf(queue, statusFields), revision: queue.revision, storable: true});

	// A pause changes the revision too, but none of the settings that a save replaces.
	const hasSameSettings = isSame(edit.base, edit.stored);
	useLayoutEffect(() => { if (edit.outdated && hasSameSettings) edit.rebase(); });

	const save = async () => {
		const stored = await call('PUT', `${queuePath(queue.name)}?if_revision=${edit.revision}`, edit.value);
		setSaved(stored);
		edit.saved();
		return stored;
	};
	const submit = (e) => {
		e.preventDefault();
		run(save, t`The settings were saved.`);
	};

	return html`<form onSubmit=${submit}>${queue.amqp && html`<p class="soft">${t`The AMQP arguments apply in addition to these settings, and cannot be changed.`}</p>`}
		<fieldset disabled=${readOnly}><${SpecFields} fields=${fields()} spec=${edit.value} set=${edit.set} /></fieldset>
		${error && html`<${Problem} error=${error} />`}${!busy && !hasSameSettings && html`<${Conflict} edit=${edit} />`}
		<p class="row">${!readOnly && html`<button data-writes class="main" disabled=${busy || !edit.changed || edit.outdated}>${t`Save`}</button>`}
			${edit.changed && html`<button type="button" disabled=${busy} onClick=${edit.discard}>${t`Discard`}</button>`}</p></form>`;
}
