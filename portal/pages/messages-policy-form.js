// @ts-check
// The dialogs that create, edit and delete a policy.
import {html, useState} from '../lib/preact.js';
import {segmentOf} from '../ui/address.js';
import {useEdit} from '../ui/edit.js';
import {Managed} from '../ui/managed.js';
import {JsonEditor, jsonSyntax, useParsed} from '../ui/parsed.js';
import {Confirm, Form, NameField} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {SpecFields, specOf} from './messages-fields.js';
import {inHost, shownName, storedName} from './messages-vhosts.js';

/** @typedef {import('./messages-fields.js').Spec} Spec */
/** @typedef {{name: string, operator?: boolean, revision: number, pattern: string, apply_to: string, priority?: number, definition: Spec}} Policy */

/** @type {(policy: {name: string, operator?: boolean}, revision: number) => string} */
const pathOf = ({name, operator = false}, revision) => inHost(`/v1/mq/policies/${segmentOf(name)}?operator=${operator}&if_revision=${revision}`);

/** @param {Policy} policy */
const titleOf = ({name, operator}) => shownName(storedName(name)) + (operator ? ` ${t`(operator policy)`}` : '');

/** @returns {import('./messages-fields.js').SpecField[]} */
const fields = () => [
	{name: 'pattern', label: t`Pattern`, hint: t`A regular expression, which may match any part of a name, such as ^orders.`},
	{name: 'apply_to', label: t`Applies to`,
		options: Object.fromEntries(['all', 'queues', 'classic_queues', 'quorum_queues', 'exchanges'].map((kind) => [kind, kind]))},
	{name: 'priority', label: t`Priority`, hint: t`Only the matching policy with the highest priority applies.`, usual: '0', integer: true},
];

const Effect = () => html`<p>${t`It applies at once, also to existing AMQP queues and exchanges. A TTL, an expiry or a length limit can delete messages and queues.`}</p>`;

/** @param {{spec: Spec, set: (fields: Spec) => void}} props */
function PolicyFields({spec, set}) {
	const definition = useParsed(spec.definition, (/** @type {Spec} */ parsed) => set({definition: parsed}), jsonSyntax);
	const example = html`<code>${'{"message-ttl": "1h", "max-length": 1000}'}</code>`;

	return html`<${SpecFields} fields=${fields()} spec=${spec} set=${set} />
		<h2>${t`Definition`}</h2><p class="soft">${t`RabbitMQ's keys, such as ${example}`}</p>
		<${JsonEditor} label=${t`Definition`} parsed=${definition} />`;
}

/** @param {{close: () => void}} props */
export function NewPolicy({close}) {
	const [name, setName] = useState('');
	const [operator, setOperator] = useState(false);
	const [spec, setSpec] = useState(/** @type {Spec} */ ({definition: {}}));

	return html`<${Form} title=${t`New policy`} creates verb=${t`Create`} done=${t`Policy ${name} was created.`} close=${close}
			ready=${Boolean(name && spec.pattern)} submit=${() => call('PUT', pathOf({name, operator}, 0), spec)}>
		<${Effect} />
		<${NameField}><input class="mono" value=${name} spellcheck="false" autofocus
			onInput=${(/** @type {import('./messages-fields.js').InputEvent} */ e) => setName(e.target.value)} /><//>
		<label class="row"><input type="checkbox" checked=${operator} onChange=${() => setOperator(!operator)} />
			${t`Operator policy: it caps the limits of queues and of other policies`}</label>
		<${PolicyFields} spec=${spec} set=${(/** @type {Spec} */ changed) => setSpec((/** @type {Spec} */ old) => ({...old, ...changed}))} /><//>`;
}

/** @param {{policy: Policy, close: () => void}} props */
export function EditPolicy({policy: opened, close}) {
	const list = /** @type {{policies: Policy[]} | null} */ (useGet(inHost('/v1/mq/policies'), {every: 5000}).data);
	const policy = list?.policies.find(({name, operator}) => name === opened.name && operator === opened.operator) ?? opened;
	const edit = useEdit({value: specOf(policy, ['vhost', 'name', 'operator']), revision: policy.revision});
	const save = () => call('PUT', pathOf(policy, edit.revision), {pattern: '', ...edit.value});

	return html`<${Form} title=${t`Policy ${titleOf(policy)}`} verb=${t`Save`} done=${t`Policy ${policy.name} was saved.`} close=${close}
			edit=${edit} ready=${Boolean(edit.value.pattern) || policy.pattern === ''} submit=${save}>
		<${Managed} list="policies" item=${policy} explain /><${Effect} />
		<${PolicyFields} spec=${edit.value} set=${edit.set} /><//>`;
}

/** @param {{policy: Policy, close: () => void}} props */
export function DeletePolicy({policy, close}) {
	return html`<${Confirm} danger title=${t`Delete policy ${titleOf(policy)}?`} verb=${t`Delete`} done=${t`Policy ${policy.name} was deleted.`} close=${close}
			action=${() => call('DELETE', pathOf(policy, policy.revision))}>
		<p>${t`Its queues and exchanges lose its settings, and get those of the next matching policy, if there is one. Those can delete messages.`}</p><//>`;
}
