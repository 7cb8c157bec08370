// Publish sends one message, now or later, to a topic or straight to a queue.
import {html, useLayoutEffect, useRef, useState} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {PairsField} from '../ui/parsed.js';
import {Dialog, Field, Problem} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {t} from '../ui/text.js';
import {NameChoice, useChoices} from './messages-fields.js';
import {inHost, localName, shownName, storedName} from './messages-vhosts.js';

function Outcome({of: {ids, duplicates, unrouted}}) {
	const ref = useRef();
	useLayoutEffect(() => { ref.current.scrollIntoView({block: 'center'}); }, []);

	const text = duplicates ? t`Not published: message ${ids[0]} has the same deduplication ID.`
		: unrouted ? t`Published, but no binding matches this routing key, so no queue received it.`
		: ids?.[0] ? t`Published with ID ${ids[0]}.` : t`Published. An at-most-once topic does not store its messages.`;
	return html`<p ref=${ref} class="note ${duplicates || unrouted ? 'warn' : ''}" role="status">${text}</p>`;
}

export function Publish({topic: given = '', queue = '', close}) {
	const [topic, choose] = useState(localName(given)), [key, type] = useState(''), [text, write] = useState(''), [delay, later] = useState(''), [headers, head] = useState();
	const [id, setID] = useState(''), [sent, setSent] = useState(false), {busy, error, result, run, clear} = useAction();
	const topics = useChoices(!queue && inHost('/v1/mq/topics?limit=1000'), 'topics');
	const submit = async (e) => {
		e.preventDefault();
		const message = {messages: [{key, text, headers, ...(id && {id})}], ...(delay && {delay})};
		const path = queue ? `/v1/mq/queues/${segmentOf(queue)}/messages` : `/v1/mq/topics/${segmentOf(storedName(topic))}/messages`;
		if (await run(() => call('POST', path, message))) setSent(true);
	};
	const forgetOutcome = () => { if (result) clear(); }; // it is not that of the message in the form

	return html`<${Dialog} kind="box" label=${t`Publish`} close=${close}><form onSubmit=${submit} onInput=${forgetOutcome}>
		<h1>${queue ? t`Publish a message to queue ${shownName(queue)}` : t`Publish a message`}</h1>
		${!queue && html`<${Field} name="topic" label=${t`Topic`}><${NameChoice} names=${topics?.map((one) => localName(one.name))} value=${topic} set=${choose} /><//>
		<${Field} name="key" label=${t`Routing key`} hint=${t`Bindings match this key, such as order.created.`}><input class="mono" value=${key} spellcheck="false" onInput=${(e) => type(e.target.value)} /><//>`}
		<${Field} name="text data" label=${t`Content`}><textarea class="mono" rows="6" value=${text} spellcheck="false" onInput=${(e) => write(e.target.value)}></textarea><//>
		<${PairsField} headers name="headers" label=${t`Headers`} hint=${t`One per line, such as kind: new.`} pairs=${headers} set=${head} />
		<${Field} name="delay" label=${t`Delay`} hint=${t`For example, 30s or 1h30m. Leave empty to deliver immediately.`}><input class="mono" value=${delay} onInput=${(e) => later(e.target.value)} /><//>
		<${Field} name="id" label=${t`Deduplication ID`} hint=${t`Optional. A second message with this ID is ignored.`}><input class="mono" value=${id} spellcheck="false" onInput=${(e) => setID(e.target.value)} /><//>
		${error && html`<${Problem} error=${error} />`}
		${result && html`<${Outcome} of=${result} />`}
		<p class="row ends"><button type="button" onClick=${close}>${sent ? t`Close` : t`Cancel`}</button>
			<button class="main" disabled=${busy || !(topic || queue)}>${sent ? t`Publish again` : t`Publish`}</button></p></form><//>`;
}
