// New queues and bindings: a name, and what most people choose. The rest has good defaults.
import {html, useState} from '../lib/preact.js';
import {go, segmentOf} from '../ui/address.js';
import {Field, Form, NameField} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {isDown} from '../ui/standing.js';
import {t} from '../ui/text.js';
import {NameChoice, useChoices} from './messages-fields.js';
import {inHost, localName, shownName, storedName} from './messages-vhosts.js';

const PatternField = ({value, set}) => html`<${Field} name="key" label=${t`Routing key pattern`}
		hint=${t`Words separated by dots: * matches one word, and a final > matches the rest. Leave empty to match every message.`}>
	<input class="mono" value=${value} placeholder="order.*" onInput=${(e) => set(e.target.value)} /><//>`;

// NewQueue makes a queue and binds it, since one that is bound to nothing gets nothing.
export function NewQueue({close}) {
	const [name, type] = useState(''), [topic, choose] = useState(''), [key, filter] = useState('');
	const topics = useChoices(inHost('/v1/mq/topics?limit=1000'), 'topics')?.filter((one) => one.kind !== 'log');
	const [unbound, setUnbound] = useState(false); // the queue exists without its binding, and could not be deleted again
	const segment = segmentOf(storedName(name)), path = '/v1/mq/queues/' + segment;

	// A rejected binding takes its new queue with it. After no response the binding may exist, and the queue have messages.
	const bindOrUndo = async (queue) => {
		try {
			await call('POST', '/v1/mq/bindings', {topic: storedName(topic), queue: storedName(name), key});
		} catch (problem) {
			const isUndone = queue && !isDown(problem) && await call('DELETE', `${path}?if_revision=${queue.revision}`).then(() => true, () => false);
			setUnbound(!isUndone);
			throw problem;
		}
	};
	const submit = async () => {
		const queue = unbound ? null : await call('PUT', path + '?if_revision=0', {});
		if (topic) await bindOrUndo(queue);
		go('/portal/messages/queues/' + segment);
	};

	return html`<${Form} title=${t`New queue`} creates verb=${t`Create`} done=${t`Queue ${name} was created.`} ready=${name} submit=${submit} close=${close}>
		<${NameField} name="queue name" hint=${t`Such as mail. NATS clients need letters, digits, _ and - only.`}>
			<input class="mono" value=${name} readonly=${unbound} spellcheck="false" autofocus onInput=${(e) => type(e.target.value)} /><//>
		<${Field} name="topic" label=${t`Bind to topic`}><${NameChoice} optional names=${topics?.map((one) => localName(one.name))} value=${topic} set=${choose} /><//>
		${topic && html`<${PatternField} value=${key} set=${filter} />`}
		${unbound && html`<p class="note warn" role="status">${t`Queue ${name} was created, but its binding has failed. Try again to bind it.`}</p>`}<//>`;
}

export function NewBinding({topic, close}) {
	const [queue, choose] = useState(''), [key, type] = useState('');
	const queues = useChoices(inHost('/v1/mq/queues?limit=1000'), 'queues');
	const bind = () => call('POST', '/v1/mq/bindings', {topic, queue: storedName(queue), key});

	return html`<${Form} title=${t`Bind a queue`} verb=${t`Bind`} done=${t`Queue ${queue} is bound to ${shownName(topic)}.`} ready=${queue} submit=${bind} close=${close}>
		<${Field} name="queue" label=${t`Queue`}><${NameChoice} names=${queues?.map((q) => localName(q.name))} value=${queue} set=${choose} /><//>
		<${PatternField} value=${key} set=${type} /><//>`;
}
