// @ts-check
// Changes the address, the port and the health check of a persistent instance, by registering it again.
import {html} from '../lib/preact.js';
import {useEdit} from '../ui/edit.js';
import {numberOf} from '../ui/field-errors.js';
import {Managed} from '../ui/managed.js';
import {Answer, Form} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {t} from '../ui/text.js';
import {isSame} from '../ui/values.js';
import {useService} from './services-parts.js';
import {InstanceFields} from './services-register.js';

/** @typedef {{type: string, target?: string}} Check */
/** @typedef {{service: string, area: string, id: string, addresses: string[], port?: number, checks: Check[]}} Registration */
/** @typedef {{weight?: number, offline?: boolean, metadata?: object}} Override */
/** @typedef {Registration & {check_results?: Check[], edited?: Override}} Instance */
/** @typedef {{address: string, port: string, type: string, target: string}} Fields */

// What the server adds to the registration of an instance, and to each of its checks.
const instanceState = ['status', 'reason', 'check_results', 'client', 'node', 'registered', 'draining', 'edited', 'token'];
const checkState = ['status', 'output', 'since', 'node'];

/** @type {(value: object, names: string[]) => any} */
const without = (value, names) => Object.fromEntries(Object.entries(value).filter(([name]) => !names.includes(name)));

/**
 * registrationOf returns what has been registered. The server puts back the secrets that it has hidden in a check.
 * @param {Instance} instance
 * @param {Check} [defaultCheck] That of the service, which an instance shows if it has none of its own.
 * @returns {Registration}
 */
function registrationOf(instance, defaultCheck) {
	const checks = (instance.check_results ?? []).map((result) => without(result, checkState));
	return {...without(instance, instanceState), checks: isSame(checks, [defaultCheck]) ? [] : checks};
}

/** @type {(registration: Registration) => Fields} */
const fieldsOf = ({addresses, port, checks: [check]}) =>
	({address: addresses[0], port: String(port ?? ''), type: check?.type ?? '', target: check?.target ?? ''});

/**
 * withFields changes the first address and the first check, and keeps all that the form does not show.
 * @param {Registration} registration
 * @param {Fields} fields
 */
function withFields(registration, {address, port, type, target}) {
	const [old, ...others] = registration.checks;
	const check = type === old?.type ? {...old, target} : {type, target: type === 'http' ? target : ''};
	return {
		...registration,
		addresses: registration.addresses.with(0, address),
		port: numberOf(port),
		checks: type ? [check, ...others] : others,
	};
}

/**
 * An override replaces these values in every response, so the registered ones are not known.
 * @param {Override} [override]
 */
const hidesRegistration = ({weight, offline, metadata = {}} = {}) => weight !== undefined || offline !== undefined || Object.keys(metadata).length > 0;

/** @param {{instance: Instance, list: string, close: () => void}} props */
export function EditInstance({instance, list, close}) {
	const service = /** @type {{data: {check?: Check} | null}} */ (useService(instance.service, instance.area));
	const registration = registrationOf(instance, service.data?.check);
	const edit = useEdit({value: fieldsOf(registration), revision: registration});
	const isHidden = hidesRegistration(instance.edited);

	// A registration has no condition, so the instance is read again just before it.
	const save = async () => {
		const now = (await call('GET', list)).instances.find((/** @type {Instance} */ other) => other.id === instance.id);
		if (!now || !isSame(registrationOf(now, service.data?.check), edit.revision)) {
			throw {detail: t`Nothing was saved, because the instance has just changed.`};
		}
		return call('POST', '/v1/naming/instances', {instances: [withFields(edit.revision, edit.value)]});
	};

	const fields = () => html`<${InstanceFields} now=${edit.value} set=${edit.set} />`;
	return html`<${Form} title=${t`Edit ${instance.id}`} verb=${t`Save`} done=${t`${instance.id} was saved.`}
		edit=${edit} ready=${edit.changed && !isHidden && Boolean(edit.value.address.trim())} submit=${save} close=${close}>
		<${Managed} list="instances" item=${instance} explain />
		${isHidden ? html`<p class="note warn">${t`An override hides what this instance has registered. Remove the override first.`}</p>`
			: html`<p class="soft">${t`The instance keeps its ID.`}</p><${Answer} of=${service}>${fields}<//>`}<//>`;
}
