// What several pages of messages show.
import {html, useMemo} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {Badge, Dialog, When} from '../ui/parts.js';
import {t} from '../ui/text.js';
import {Fields} from './messages-amqp.js';
import {MessageState} from './messages-states.js';
import {localName} from './messages-vhosts.js';
import {indent} from './pipelines-json.js';

const largestFormatted = 300_000; // characters

// contentOf gives what a message says; bytes that are no text are told by their number.
export const contentOf = (m) => m.text ?? (m.data ? t`${atob(m.data).length} bytes of binary data` : '');

// isFormattable tells whether a text is a JSON object or array of a moderate size.
export function isFormattable(text) {
	if (text.length > largestFormatted || !/^\s*[[{]/.test(text)) return false;
	try {
		JSON.parse(text);
		return true;
	} catch {
		return false;
	}
}

// readable indents JSON, and changes nothing but the space between its tokens.
export function readable(text) {
	try {
		return isFormattable(text) ? indent(text) : text;
	} catch {
		return text; // it is nested so deeply that the indentation exceeds the longest string
	}
}

export function Body({message}) {
	const text = useMemo(() => readable(contentOf(message)), [message]);
	return html`<pre class="diff message-body">${text}</pre>`;
}

export const messageColumns = () => [
	{name: 'id', head: t`ID`, value: (m) => m.id, cell: (m) => html`<span class="mono">${m.id}</span>`},
	{name: 'key', head: t`Routing key`, value: (m) => m.key ?? '', cell: (m) => html`<span class="mono">${m.key}</span>`},
	{name: 'content', head: t`Content`, value: contentOf, cell: (m) => html`<span class="mono soft one-line">${contentOf(m)}</span>`},
	{name: 'published', head: t`Published`, value: (m) => m.published, cell: (m) => html`<${When} at=${m.published} />`},
];

// The filter finds a header as NAME=VALUE.
const headerPairs = (m) => Object.entries(m.headers ?? {}).flatMap(([name, values]) => [values].flat().map((value) => `${name}=${value}`));
export const unlistedFields = [{name: 'header', value: (m) => headerPairs(m).join(' ')}];

// Content shows a message whole: what it says, its headers, and who had it. body takes the place of what it says.
export function Content({message: m, body}) {
	const headers = Object.entries(m.headers ?? {});
	return html`<p class="soft">${t`Published`} <${When} at=${m.published} /> ${t`to`} ${localName(m.topic ?? '') ? html`<a href="/portal/messages/topics/${segmentOf(m.topic)}">${localName(m.topic)}</a>` : t`the default exchange`}
			${m.key && html` · <span class="mono">${m.key}</span>`}${m.attempt > 0 && html` · ${t`delivery attempt ${m.attempt}`}`}</p>
		${m.death && html`<p class="note bad">${t`Dead letter reason: ${m.death.reason}`}</p>`}
		${m.state && !m.death && html`<p class="note"><${MessageState} message=${m} /></p>`}
		<section><h2>${t`Content`}</h2>${body ?? html`<${Body} message=${m} />`}</section>
		${headers.length > 0 && html`<section><h2>${t`Headers`}</h2><dl class="pairs">${headers.map(([name, value]) => html`
			<dt class="mono">${name}</dt><dd class="mono">${[].concat(value).join(', ')}</dd>`)}</dl></section>`}
		${m.properties && html`<section><h2>${t`AMQP properties`}</h2><${Fields} of=${m.properties} /></section>`}
		${m.past?.length > 0 && html`<section><h2>${t`Failed deliveries`}</h2><ol class="past">${m.past.map((a) => html`
			<li class="row"><${When} at=${a.time} /><${Badge}>${a.member || t`an unnamed consumer`}<//><span class="soft">${a.reason}</span></li>`)}</ol></section>`}
		${m.stack && html`<section><h2>${t`Stack trace of the latest exception`}</h2><pre class="diff">${m.stack}</pre></section>`}`;
}

export const Drawer = ({message, close}) => html`<${Dialog} label=${message.id} close=${close}>
	<div class="row"><h1 class="mono">${message.id}</h1><button class="push" onClick=${close}>${t`Close`}</button></div>
	<${Content} message=${message} /><//>`;
