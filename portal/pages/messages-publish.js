// Publish sends one message, now or later, to a topic or straight to a queue.
import {html, useState} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {Dialog, Field, Problem} from '../ui/parts.js';
import {call, useAction, useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {inHost, localName} from './messages-vhosts.js';

// headersOf reads one header a line, as NAME: VALUE.
export const headersOf = (text) => Object.fromEntries(text.split('\n').filter((line) => line.trim()).map((line) => {
	const [name, ...value] = line.split(':');
	return [name.trim(), value.join(':').trim()];
}));

export function Publish({topic: given = '', queue = '', close}) {
	const [topic, choose] = useState(given), [key, type] = useState(''), [text, write] = useState(''), [delay, later] = useState(''), [headers, head] = useState('');
	const [id, setID] = useState('');
	const topics = useGet(inHost('/v1/mq/topics?limit=1000'), {of: 'messages'}).data?.topics ?? [], [sent, setSent] = useState(null), {busy, error, run} = useAction();
	const submit = async (e) => {
		e.preventDefault();
		const message = {messages: [{key, text, headers: headersOf(headers), ...(id && {id})}], ...(delay && {delay})};
		const answer = await run(() => call('POST', queue ? `/v1/mq/queues/${segmentOf(queue)}/messages` : `/v1/mq/topics/${segmentOf(topic)}/messages`, message));
		if (answer) setSent(answer);
	};

	return html`<${Dialog} kind="box" label=${t`Publish`} close=${close}><form onSubmit=${submit}><h1>${t`Publish a message`}</h1>
		${!queue && html`<${Field} name="topic" label=${t`Topic`}><select value=${topic} onChange=${(e) => choose(e.target.value)}><option value="" disabled>${t`Select …`}</option>
			${topics.map((one) => html`<option value=${one.name}>${localName(one.name)}</option>`)}</select><//>
		<${Field} name="key" label=${t`Routing key`} hint=${t`Bindings match this key, such as order.created.`}><input class="mono" value=${key} spellcheck="false" onInput=${(e) => type(e.target.value)} /><//>`}
		<${Field} name="text data" label=${t`Content`}><textarea class="mono" rows="6" value=${text} spellcheck="false" onInput=${(e) => write(e.target.value)}></textarea><//>
		<${Field} name="headers" label=${t`Headers`} hint=${t`One per line, such as kind: new.`}><textarea class="mono" rows="2" value=${headers} spellcheck="false" onInput=${(e) => head(e.target.value)}></textarea><//>
		<${Field} name="delay" label=${t`Delay`} hint=${t`For example, 30s or 1h30m. Leave empty to deliver immediately.`}><input class="mono" value=${delay} onInput=${(e) => later(e.target.value)} /><//>
		<${Field} name="id" label=${t`Deduplication ID`} hint=${t`Optional. A second message with this ID is ignored.`}><input class="mono" value=${id} spellcheck="false" onInput=${(e) => setID(e.target.value)} /><//>
		${error && html`<${Problem} error=${error} />`}
		${sent && html`<p class="note" role="status">${sent.unrouted ? t`Published, but no binding matches this routing key, so no queue received it.`
			: t`Published with ID ${sent.ids[0]}.`}${sent.duplicates > 0 && ' ' + many(sent.duplicates, 'It was a duplicate.', '{} were duplicates.')}</p>`}
		<p class="row ends"><button type="button" onClick=${close}>${sent ? t`Close` : t`Cancel`}</button>
			<button class="main" disabled=${busy || !(topic || queue)}>${sent ? t`Publish again` : t`Publish`}</button></p></form><//>`;
}
