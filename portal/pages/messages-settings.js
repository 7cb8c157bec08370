// Settings of a queue. What is left empty has the default that stands in the field.
import {html, useState} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {numberOf} from '../ui/field-errors.js';
import {Field, Problem} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {t} from '../ui/text.js';

const fields = () => [
	['ack_wait', t`Acknowledgement timeout`, '5s'], ['max_deliveries', t`Maximum delivery attempts`, '16'],
	['ttl', t`Message TTL`, t`never`], ['max_messages', t`Maximum messages`, t`no limit`], ['max_bytes', t`Maximum bytes`, '1073741824'],
	['rate', t`Maximum deliveries per minute`, t`no limit`], ['max_unacked', t`Maximum unacknowledged messages`, t`no limit`],
	['dead_max_messages', t`Maximum dead letters`, t`reject publishes at 1000000`], ['dead_max_bytes', t`Maximum bytes of dead letters`, t`reject publishes at 1 GiB`],
	['dead_retention', t`Dead letter retention`, t`no limit; 336h if expired`], ['dedupe_window', t`Deduplication window`, '2m'],
	['description', t`Description`, ''],
];
const numbers = ['max_deliveries', 'max_messages', 'max_bytes', 'rate', 'max_unacked', 'dead_max_messages', 'dead_max_bytes'];

export function Settings({queue, reload}) {
	const [changed, change] = useState({}), [saved, setSaved] = useState(false), {busy, error, run} = useAction();
	const {name, groups, revision, updated, actor, amqp, paused, ...now} = queue, [seen, see] = useState(null); // the version over which one began to write
	const set = (field, value) => { change({...changed, [field]: value}); see(seen ?? revision); setSaved(false); };
	const save = async (e) => {
		e.preventDefault();
		const next = {...now, ...changed};
		for (const field in next) if (numbers.includes(field)) next[field] = numberOf(next[field]);
		for (const field in next) if (next[field] === '') delete next[field];
		if (!await run(() => call('PUT', `/v1/mq/queues/${segmentOf(name)}?if_revision=${seen ?? revision}`, next))) return see(null);
		change({});
		see(null);
		setSaved(true);
		reload();
	};

	return html`<form onSubmit=${save}>${amqp && html`<p class="soft">${t`The AMQP arguments apply in addition to these settings, and cannot be changed.`}</p>`}
		${fields().map(([field, label, usual]) => html`<${Field} name=${field} label=${label}>
			<input class=${field === 'description' ? '' : 'mono'} value=${changed[field] ?? now[field] ?? ''} placeholder=${usual} onInput=${(e) => set(field, e.target.value)} /><//>`)}
		<${Field} name="when_full" label=${t`When the queue is full`}><select value=${changed.when_full ?? now.when_full} onChange=${(e) => set('when_full', e.target.value)}>
			<option value="refuse">${t`reject new messages`}</option><option value="drop_oldest">${t`drop the oldest messages`}</option></select><//>
		${error && html`<${Problem} error=${error} />`}
		<p class="row"><button data-writes class="main" disabled=${busy || !Object.keys(changed).length}>${t`Save`}</button>${saved && html`<span role="status" class="soft">${t`Saved`}</span>`}</p></form>`;
}
