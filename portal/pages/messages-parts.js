// What several pages of messages show.
import {html} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {Badge, When} from '../ui/parts.js';
import {t} from '../ui/text.js';
import {Fields} from './messages-amqp.js';
import {MessageState} from './messages-states.js';
import {localName} from './messages-vhosts.js';

// contentOf gives what a message says; bytes that are no text are told by their number.
export const contentOf = (m) => m.text ?? (m.data ? t`${atob(m.data).length} bytes of binary data` : '');

// Content shows a message whole: what it says, its headers, and who had it.
export function Content({message: m}) {
	const headers = Object.entries(m.headers ?? {});
	return html`<p class="soft">${t`Published`} <${When} at=${m.published} /> ${t`to`} ${localName(m.topic ?? '') ? html`<a href="/portal/messages/topics/${segmentOf(m.topic)}">${localName(m.topic)}</a>` : t`the default exchange`}
			${m.attempt > 0 && html` · ${t`delivery attempt ${m.attempt}`}`}</p>
		${m.death && html`<p class="note bad">${t`Dead letter reason: ${m.death.reason}`}</p>`}
		${m.state && !m.death && html`<p class="note"><${MessageState} message=${m} /></p>`}
		<section><h2>${t`Content`}</h2><pre class="diff">${contentOf(m)}</pre></section>
		${headers.length > 0 && html`<section><h2>${t`Headers`}</h2><dl class="pairs">${headers.map(([name, value]) => html`
			<dt class="mono">${name}</dt><dd class="mono">${[].concat(value).join(', ')}</dd>`)}</dl></section>`}
		${m.properties && html`<section><h2>${t`AMQP properties`}</h2><${Fields} of=${m.properties} /></section>`}
		${m.past?.length > 0 && html`<section><h2>${t`Failed deliveries`}</h2><ol class="past">${m.past.map((a) => html`
			<li class="row"><${When} at=${a.time} /><${Badge}>${a.member || t`an unnamed consumer`}<//><span class="soft">${a.reason}</span></li>`)}</ol></section>`}`;
}
