// @ts-check
// The policies of a virtual host.
import {html} from '../lib/preact.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {t} from '../ui/text.js';
import {Fields} from './messages-amqp.js';
import {inHost} from './messages-vhosts.js';

/** @typedef {{name: string, operator?: boolean, pattern: string, apply_to: string, priority?: number, definition: Record<string, unknown>}} Policy */

/** @param {{url: URL}} props */
export function Policies({url}) {
	/** @type {{name: string, head: unknown, value: (p: Policy) => unknown, cell?: (p: Policy) => unknown, num?: boolean}[]} */
	const columns = [
		{name: 'name', head: t`Policy`, value: (p) => p.name, cell: (p) => html`<span class="mono">${p.name}</span> ${p.operator && t`(operator policy)`}
			${' '}<${Managed} list="policies" item=${p} />`},
		{name: 'pattern', head: t`Pattern`, value: (p) => p.pattern, cell: (p) => html`<span class="mono">${p.pattern}</span>`},
		{name: 'apply_to', head: t`Applies to`, value: (p) => p.apply_to},
		{name: 'priority', head: t`Priority`, value: (p) => p.priority ?? 0, num: true},
		{name: 'definition', head: t`Definition`, value: (p) => JSON.stringify(p.definition), cell: (p) => html`<${Fields} of=${p.definition} />`},
	];
	return html`<${List} url=${url} path=${inHost('/v1/mq/policies')} whole field="policies" every=${5000} columns=${columns}
		idOf=${(/** @type {Policy} */ p) => `${!!p.operator}/${p.name}`} empty=${t`No policies yet. Create one with nekoq mq policies set.`} />`;
}
