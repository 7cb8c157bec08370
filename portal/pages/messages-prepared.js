// Prepared: messages of a topic that nobody sees until their producer says whether they count.
import {html, useState} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {Confirm, Problem, Table, When} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {num, t} from '../ui/text.js';
import {contentOf} from './messages-parts.js';

export function Prepared({topic, mayFinish}) {
	const path = `/v1/mq/topics/${segmentOf(topic)}/prepared`, prepared = useGet(path, {of: 'messages', every: 5000}), [asked, ask] = useState(null);
	return html`${prepared.error && html`<section><h2>${t`Prepared messages`}</h2><${Problem} error=${prepared.error} retry=${prepared.reload} /></section>`}
		${prepared.data?.messages?.length > 0 && html`<${Undecided} list=${prepared.data} ask=${mayFinish && ask} />`}
		${asked && html`<${Finish} path=${path} ...${asked} close=${() => ask(null)} />`}`;
}

function Undecided({list, ask}) {
	return html`<section><h2>${t`Prepared messages awaiting commit`}</h2><${Table} label=${t`Prepared messages`} rows=${list.messages} columns=${[
			[t`ID`, (m) => html`<span class="mono">${m.id}</span>`], [t`Routing key`, (m) => html`<span class="mono">${m.key}</span>`],
			[t`Content`, (m) => html`<span class="mono soft one-line">${contentOf(m)}</span>`], [t`Published`, (m) => html`<${When} at=${m.published} />`],
			['', (m) => ask && html`<button data-writes class="bare" onClick=${() => ask({how: 'commit', message: m})}>${t`Commit …`}</button>
				<button data-writes class="bare danger" onClick=${() => ask({how: 'rollback', message: m})}>${t`Roll back …`}</button>`, 'num']]} />
			${list.next_page_token && html`<p class="note">${t`Only the first ${num(list.messages.length)} are shown.`}</p>`}</section>`;
}

function Finish({path, how, message: {id}, close}) {
	const commits = how === 'commit';
	const done = ({unrouted}) => !commits ? t`Message ${id} was rolled back.`
		: unrouted ? t`Published, but no binding matches this routing key, so no queue received it.` : t`Message ${id} was committed.`;

	return html`<${Confirm} danger=${!commits} title=${commits ? t`Commit message ${id}?` : t`Roll back message ${id}?`} verb=${commits ? t`Commit` : t`Roll back`}
			action=${() => call('POST', `${path}/${how}`, {ids: [id]})} done=${done} close=${close}>
		<p>${commits ? t`The message is published, and consumers receive it.` : t`The message is deleted, and no consumer receives it.`}</p>
		<p>${t`Normally the producer decides, and the server asks it automatically. Do this only if the producer is permanently gone.`}</p><//>`;
}
