// @ts-check
// The policies of a virtual host.
import {html, useState} from '../lib/preact.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {t} from '../ui/text.js';
import {Fields} from './messages-amqp.js';
import {DeletePolicy, EditPolicy, NewPolicy} from './messages-policy-form.js';
import {inHost} from './messages-vhosts.js';

/** @typedef {import('./messages-policy-form.js').Policy} Policy */

/** @param {{url: URL}} props */
export function Policies({url}) {
	const [dialog, setDialog] = useState(/** @type {unknown} */ (null));
	const [applying, setApplying] = useState(false);
	const close = () => setDialog(null);

	/** @type {{name: string, head: unknown, value: (p: Policy) => unknown, cell?: (p: Policy) => unknown, num?: boolean}[]} */
	const columns = [
		{name: 'name', head: t`Policy`, value: (p) => p.name, cell: (p) => html`<span class="mono">${p.name}</span> ${p.operator && t`(operator policy)`}
			${' '}<${Managed} list="policies" item=${p} />`},
		{name: 'pattern', head: t`Pattern`, value: (p) => p.pattern, cell: (p) => html`<span class="mono">${p.pattern}</span>`},
		{name: 'apply_to', head: t`Applies to`, value: (p) => p.apply_to},
		{name: 'priority', head: t`Priority`, value: (p) => p.priority ?? 0, num: true},
		{name: 'definition', head: t`Definition`, value: (p) => JSON.stringify(p.definition), cell: (p) => html`<${Fields} of=${p.definition} />`},
		{name: 'actions', head: t`Actions`, value: () => '', cell: (p) => html`
			<button data-writes class="bare" onClick=${() => setDialog(html`<${EditPolicy} policy=${p} close=${close} />`)}>${t`Edit …`}</button>
			<button data-writes class="bare" onClick=${() => setDialog(html`<${DeletePolicy} policy=${p} close=${close} />`)}>${t`Delete …`}</button>`},
	];
	return html`<p class="row"><span class="soft">${t`A policy sets arguments of the AMQP queues and exchanges whose names match its pattern.`}</span>
			<button data-writes class="push" onClick=${() => setDialog(html`<${NewPolicy} close=${close} />`)}>${t`New policy …`}</button></p>
		${applying && html`<p class="note" role="status">${t`The last change has yet to reach some queues or exchanges.`}</p>`}
		<${List} url=${url} path=${inHost('/v1/mq/policies')} whole field="policies" every=${5000} columns=${columns}
			loaded=${(/** @type {{applying?: boolean}} */ list) => setApplying(Boolean(list.applying))}
			idOf=${(/** @type {Policy} */ p) => `${!!p.operator}/${p.name}`} empty=${t`No policies yet.`} />
		${dialog}`;
}
