// @ts-check
// The dialogs that create and edit a webhook. The server returns a mask in place of its secrets, and keeps a secret
// whose mask it gets back, unless the destination has changed.
import {html, useState} from '../lib/preact.js';
import {useEdit} from '../ui/edit.js';
import {Managed} from '../ui/managed.js';
import {PairsField} from '../ui/parsed.js';
import {Field, Form, NameField} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {NameChoice, SpecFields, specOf, useChoices} from './messages-fields.js';
import {groupName, queuePath} from './messages-queue-dialogs.js';
import {inHost, localName, shownName, storedName} from './messages-vhosts.js';

/** @typedef {import('./messages-fields.js').Spec} Spec */
/** @typedef {import('./messages-fields.js').InputEvent} InputEvent */

const mask = '(hidden)';
const statusFields = ['queue', 'paused_until', 'error', 'owner', 'blocked', 'queue_paused'];

/** @param {Spec} hook */
export const webhookName = (hook) => shownName(hook.queue) + (hook.group ? ` / ${hook.group}` : '');

/** @param {Spec} hook */
export const webhookSpec = (hook) => specOf(hook, statusFields);

/**
 * setWebhook stores a definition, if the webhook is at the revision. 0 requires that there is none.
 * @type {(queue: string, spec: Spec, revision: number) => Promise<unknown>}
 */
export async function setWebhook(queue, spec, revision) {
	// The server would take "Bearer (hidden)" for a new value.
	const [name] = Object.entries(spec.headers ?? {}).find(([, value]) => value !== mask && value.includes(mask)) ?? [];
	if (name) throw {detail: `headers: ${t`${name} has ${mask} within other text. Leave only that word to keep the stored value, or type the whole value.`}`};

	return call('PUT', `${queuePath(queue)}/webhook?${revision ? `if_revision=${revision}` : 'new=true'}`, spec);
}

/** @returns {import('./messages-fields.js').SpecField[]} */
const deliveryFields = () => [
	{name: 'parallel', label: t`Concurrency`, hint: t`Maximum requests at a time, from 1 to 100.`, usual: '4', integer: true},
	{name: 'rate', label: t`Maximum requests per minute`, usual: t`no limit`, integer: true},
	{name: 'timeout', label: t`Request timeout`, usual: '10s'},
	{name: 'format', label: t`Format`, options: {raw: 'raw', cloudevents: 'cloudevents'}},
	{name: 'origin', label: t`Origin`, hint: t`DNS name of the sender, if the endpoint requires the CloudEvents validation handshake.`},
];

/** @param {{spec: Spec, set: (fields: Spec) => void, children: unknown}} props children are the fields of the signature. */
function WebhookFields({spec, set, children}) {
	const url = {name: 'url', label: t`URL`, usual: 'https://shop.example/hooks'};

	return html`<${SpecFields} fields=${[url]} spec=${spec} set=${set} />${children}
		<${PairsField} headers name="headers" label=${t`Headers`} pairs=${spec.headers} set=${(/** @type {Spec} */ headers) => set({headers})}
			hint=${t`One per line, such as Authorization: Bearer TOKEN. The values will not be shown again.`} />
		<${SpecFields} fields=${deliveryFields()} spec=${spec} set=${set} />`;
}

/** @param {{value: string, set: (secret: string) => void}} props */
const SecretField = ({value, set}) => html`<${Field} name="secret" label=${t`Signing secret`}
		hint=${t`whsec_ followed by base64, as in Standard Webhooks. It will not be shown again.`}>
	<input class="mono" type="password" autocomplete="new-password" value=${value} onInput=${(/** @type {InputEvent} */ e) => set(e.target.value)} /><//>`;

/** @param {{close: () => void}} props */
export function NewWebhook({close}) {
	const [queue, setQueue] = useState('');
	const [spec, setSpec] = useState(/** @type {Spec} */ ({}));
	const set = (/** @type {Spec} */ fields) => setSpec({...spec, ...fields});

	const queues = useChoices(inHost('/v1/mq/queues?limit=1000'), 'queues');
	const chosen = /** @type {{groups: {name: string}[]} | null} */ (useGet(queues?.length && queue ? queuePath(storedName(queue)) : '', {of: 'messages'}).data);
	const groups = chosen?.groups.map((group) => group.name) ?? [];
	const group = spec.group ?? groups[0] ?? '';

	/** @param {string} name */
	const chooseQueue = (name) => {
		setQueue(name);
		set({group: undefined});
	};
	const setGroup = (/** @type {InputEvent} */ e) => set({group: e.target.value});
	const groupInput = !queues ? html`<input class="mono" value=${group} placeholder=${groupName('')} onInput=${setGroup} />`
		: groups.some(Boolean) && html`<select value=${group} onChange=${setGroup}>${groups.map((name) => html`<option value=${name}>${groupName(name)}</option>`)}</select>`;

	return html`<${Form} title=${t`New webhook`} creates verb=${t`Create`} done=${t`The webhook was created.`} close=${close}
			ready=${Boolean(spec.url && (queues ? chosen : queue))} submit=${() => setWebhook(storedName(queue), {...spec, group}, 0)}>
		<${NameField} name="queue" label=${t`Queue`} taken=${t`This consumer group already has a webhook.`}>
			<${NameChoice} names=${queues?.map((one) => localName(one.name))} value=${queue} set=${chooseQueue} /><//>
		${groupInput && html`<${Field} name="group" label=${t`Consumer group`}>${groupInput}<//>`}
		<${WebhookFields} spec=${spec} set=${set}><${SecretField} value=${spec.secret ?? ''} set=${(/** @type {string} */ secret) => set({secret})} /><//><//>`;
}

/** @param {{hook: Spec, close: () => void}} props */
export function EditWebhook({hook: opened, close}) {
	const list = /** @type {{webhooks: Spec[]} | null} */ (useGet('/v1/mq/webhooks?queue=' + encodeURIComponent(opened.queue), {of: 'messages'}).data);
	const current = list?.webhooks.find((other) => other.group === opened.group);
	const hook = current ?? opened;
	const deletion = list && !current && t`Somebody has deleted this webhook, so it cannot be saved.`;

	// A new secret is no part of the edit, which a conflict would display.
	const [secret, setSecret] = useState('');
	const {signed, ...stored} = webhookSpec(hook);
	const edit = useEdit({value: /** @type {Spec} */ ({...stored, signature: signed ? 'keep' : 'none'}), revision: hook.revision});
	const {signature, ...spec} = edit.value;

	const options = {...signed && {keep: t`keep the stored secret`}, replace: t`use a new secret`, none: t`do not sign`};
	const save = () => setWebhook(hook.queue, {...spec, signed: signature === 'keep', secret: signature === 'replace' ? secret : undefined}, edit.revision);

	return html`<${Form} title=${t`Webhook of ${webhookName(hook)}`} verb=${t`Save`} done=${t`The webhook was saved.`}
			edit=${edit} ready=${!deletion && (signature !== 'replace' || secret !== '')} submit=${save} close=${close}>
		<${Managed} list="webhooks" item=${hook} explain />
		<p class="soft">${t`${mask} keeps a stored secret. If you change the URL, enter all secrets again.`}
			${' '}${hook.owner && t`You become the owner, whose permissions the deliveries need.`}</p>
		<${WebhookFields} spec=${spec} set=${edit.set}>
			<${Field} name="signed" label=${t`Signature`} invalid=${deletion || t`The destination has changed, so the stored secret cannot be kept. Enter it again as a new one.`}>
				<select value=${signature} onChange=${(/** @type {InputEvent} */ e) => edit.set({signature: e.target.value})}>
					${Object.entries(options).map(([value, text]) => html`<option value=${value}>${text}</option>`)}</select><//>
			${signature === 'replace' && html`<${SecretField} value=${secret} set=${setSecret} />`}<//>
		<label class="row"><input type="checkbox" checked=${Boolean(spec.disabled)} onChange=${() => edit.set({disabled: spec.disabled ? undefined : true})} />
			${t`Disabled: messages wait in the queue`}</label>
		${deletion && html`<p class="note bad" role="alert">${deletion}</p>`}<//>`;
}
