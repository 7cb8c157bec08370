// New topics and queues: a name, and what most people choose. The rest has good defaults.
import {html, useState} from '../lib/preact.js';
import {go, segmentOf} from '../ui/address.js';
import {Field, Form, NameField} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {inHost, localName, storedName} from './messages-vhosts.js';

export function NewTopic({close}) {
	const [name, type] = useState(''), [level, choose] = useState('at_least_once');
	const submit = () => call('PUT', '/v1/mq/topics/' + segmentOf(storedName(name)) + '?if_revision=0', {level}).then((topic) => { go('/portal/messages/topics/' + segmentOf(storedName(name))); return topic; });
	return html`<${Form} title=${t`New topic`} creates verb=${t`Create`} ready=${name} submit=${submit} close=${close}>
		<${NameField} name="topic name" hint=${t`Such as orders. NATS and MQTT clients need letters, digits, _ and - only.`}>
			<input class="mono" value=${name} spellcheck="false" autofocus onInput=${(e) => type(e.target.value)} /><//>
		<${Field} name="level" label=${t`Delivery guarantee`} hint=${t`At least once: a message is redelivered until a consumer acknowledges it.`}>
			<select value=${level} onChange=${(e) => choose(e.target.value)}><option value="at_least_once">${t`at least once`}</option>
				<option value="exactly_once">${t`exactly once`}</option><option value="at_most_once">${t`at most once`}</option></select><//><//>`;
}

// NewQueue makes a queue and binds it, since one that is bound to nothing gets nothing.
export function NewQueue({close}) {
	const [name, type] = useState(''), [topic, choose] = useState(''), [key, filter] = useState('');
	const topics = useGet(inHost('/v1/mq/topics?limit=1000'), {of: 'messages'}).data?.topics ?? [];
	const [created, setCreated] = useState(''); // so that a rejected binding can be corrected
	const submit = async () => {
		if (created !== name) await call('PUT', '/v1/mq/queues/' + segmentOf(storedName(name)) + '?if_revision=0', {});
		setCreated(name);
		if (topic) await call('POST', '/v1/mq/bindings', {topic, queue: storedName(name), key});
		go('/portal/messages/queues/' + segmentOf(storedName(name)));
	};
	return html`<${Form} title=${t`New queue`} creates verb=${t`Create`} ready=${name} submit=${submit} close=${close}>
		<${NameField} name="queue name" hint=${t`Such as mail. NATS clients need letters, digits, _ and - only.`}>
			<input class="mono" value=${name} spellcheck="false" autofocus onInput=${(e) => type(e.target.value)} /><//>
		<${Field} name="topic" label=${t`Bind to topic`}><select value=${topic} onChange=${(e) => choose(e.target.value)}>
			<option value="">${t`none`}</option>${topics.map((one) => html`<option value=${one.name}>${localName(one.name)}</option>`)}</select><//>
		${topic && html`<${Field} name="key" label=${t`Routing key pattern`} hint=${t`Words separated by dots: * matches one word, and a final > matches the rest. Leave empty to match every message.`}>
			<input class="mono" value=${key} placeholder="order.*" onInput=${(e) => filter(e.target.value)} /><//>`}<//>`;
}
