// @ts-check
// The activity of a queue: message rates, consumers and bindings.
import {html, useMemo} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {Chart} from '../ui/chart.js';
import {Managed} from '../ui/managed.js';
import {Answer, Table} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {num, t} from '../ui/text.js';
import {bindingHeaders, bindingKey} from './messages-amqp.js';
import {localName} from './messages-vhosts.js';

/** @typedef {{time: string, published: number, delivered: number, acked: number}} Sample */
/** @typedef {{protocol?: string, address?: string, node?: string, unacknowledged: number}} Client */
/** @typedef {{group: string, name: string, unacknowledged: number, clients?: Client[], nodes?: string[], addresses?: string[]}} Consumer */
/** @typedef {{consumers: Consumer[], truncated?: boolean, unreachable?: string[]}} ConsumerList */
/** @typedef {import('./messages-amqp.js').Binding} Binding */

/**
 * @template Row
 * @typedef {[head: unknown, cell: (row: Row) => unknown, kind?: 'num']} Column
 */

const refreshMs = 5000;

/** @param {{queue: string, group: string}} props group is empty for the default consumer group. */
export function Activity({queue, group}) {
	return html`<${Rates} key=${group} queue=${queue} group=${group} />
		<div class="activity"><${Consumers} queue=${queue} group=${group} /><${Bindings} queue=${queue} /></div>`;
}

/** @param {{queue: string, group: string}} props */
function Rates({queue, group}) {
	const rates = useGet(`/v1/mq/queues/${segmentOf(queue)}/rates?group=${encodeURIComponent(group)}`, {every: refreshMs});

	return html`<section><h2>${group ? t`Message rates of ${group}, last 10 minutes` : t`Message rates, last 10 minutes`}</h2>
		<${Answer} of=${rates}>${(/** @type {{samples: Sample[]}} */ {samples}) => samples.length > 1 ? html`<${RateCharts} samples=${samples} />`
		: html`<p class="empty charts-wait">${t`Rates appear about 10 seconds after the node starts.`}</p>`}<//></section>`;
}

/** @param {{samples: Sample[]}} props */
function RateCharts({samples}) {
	const times = useMemo(() => samples.map((sample) => Date.parse(sample.time) / 1000), [samples]);

	/** @type {(title: unknown, rate: 'published' | 'delivered' | 'acked') => unknown} */
	const chart = (title, rate) => html`<${Chart} title=${title} unit=${t`per second`} times=${times} values=${samples.map((sample) => sample[rate])} format=${num} />`;
	return html`<div class="charts three">${chart(t`Published`, 'published')}${chart(t`Delivered`, 'delivered')}${chart(t`Acknowledged`, 'acked')}</div>`;
}

/** @param {Consumer} consumer One without clients has left its messages unacknowledged, or its node did not report it. */
function rowsOf({name, clients, addresses, nodes, unacknowledged}) {
	return (clients ?? [{address: addresses?.join(', '), node: nodes?.join(', '), unacknowledged}]).map((client) => ({name, ...client}));
}

/** @param {Client} client */
function protocolOf({protocol, node}) {
	if (!protocol) return node ? '–' : html`<span class="soft">${t`no known connection`}</span>`;
	return {http: 'HTTP', native: t`Client port`, grpc: 'gRPC', amqp: 'AMQP', nats: 'NATS', webhook: 'Webhook', pipeline: t`Pipeline`}[protocol] ?? protocol;
}

/** @param {Client} client */
function addressOf({protocol, address}) {
	if (address) return html`<span class="mono">${address}</span>`;
	return protocol === 'native' || protocol === 'pipeline' ? html`<span class="soft">${t`in process`}</span>` : '–';
}

/** @param {{queue: string, group: string}} props */
function Consumers({queue, group}) {
	const list = useGet(`/v1/mq/queues/${segmentOf(queue)}/consumers`, {every: refreshMs});

	/** @type {Column<Client & {name: string}>[]} */
	const columns = [
		[t`Consumer`, (consumer) => consumer.name ? html`<span class="mono">${consumer.name}</span>` : t`(unnamed)`],
		[t`Protocol`, protocolOf],
		[t`Address`, addressOf],
		[t`Node`, (consumer) => consumer.node || '–'],
		[t`Running`, (consumer) => num(consumer.unacknowledged), 'num'],
	];

	/** @param {ConsumerList} response */
	const show = ({consumers, truncated, unreachable}) => {
		const rows = consumers.filter((consumer) => consumer.group === group).flatMap(rowsOf);
		return html`${rows.length ? html`<${Table} label=${t`Consumers`} rows=${rows} columns=${columns} />` : html`<p class="soft">${t`No active consumers.`}</p>`}
			${truncated && html`<p class="note warn">${t`The list is incomplete: the queue has too many consumers or unacknowledged messages.`}</p>`}
			${Boolean(unreachable?.length) && html`<p class="note warn">${t`Consumers on ${unreachable?.join(', ')} may be missing: no response.`}</p>`}`;
	};
	return html`<section><h2>${group ? t`Consumers of ${group}` : t`Consumers`}</h2><${Answer} of=${list}>${show}<//></section>`;
}

/** @param {{queue: string}} props */
function Bindings({queue}) {
	const list = useGet('/v1/mq/bindings?queue=' + encodeURIComponent(queue), {of: 'messages'});
	if (/** @type {{status: number} | null} */ (list.error)?.status === 403) return null;

	/** @type {Column<Binding>[]} */
	const columns = [
		[t`Topic`, (binding) => html`<a class="mono" href="/portal/messages/topics/${segmentOf(binding.topic)}">${localName(binding.topic)}</a>
			${' '}<${Managed} list="bindings" item=${binding} />`],
		[t`Routing key`, bindingKey],
		[t`Headers`, bindingHeaders],
	];

	/** @param {{bindings: Binding[], filtered?: boolean}} response */
	const show = ({bindings, filtered}) => html`${bindings.length > 0 && html`<${Table} label=${t`Bindings`} rows=${bindings} columns=${columns} />`}
		${filtered ? html`<p class="soft">${t`The bindings of topics that you may not read are not shown.`}</p>`
		: bindings.length === 0 && html`<p class="soft">${t`No bindings. Bind this queue on the page of a topic.`}</p>`}`;
	return html`<section><h2>${t`Bindings`}</h2><${Answer} of=${list}>${show}<//></section>`;
}
