// Settings of a service: what people want to know of it, and how its callers are protected.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {Conflict, useEdit} from '../ui/edit.js';
import {numberOf} from '../ui/field-errors.js';
import {Answer, Confirm, Field, Problem} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {t} from '../ui/text.js';
import {pathOfService, useService} from './services-parts.js';

export function Settings({name, area}) {
	const service = useService(name, area);
	return html`<${Answer} of=${service}>${(now) => html`<${Definition} name=${name} area=${area} now=${now} reload=${service.reload} />
		${now.revision > 0 && html`<${Delete} name=${name} area=${area} now=${now} />`}`}<//>`;
}

// A service without instances is listed, and needs attention, until its definition is deleted.
function Delete({name, area, now}) {
	const [asked, ask] = useState(false);
	const remove = async () => {
		await call('DELETE', pathOfService(name, area).join('?'));
		if (!now.instances) go('/portal/services');
	};

	return html`<p><button data-writes class="danger" onClick=${() => ask(true)}>${t`Delete the definition …`}</button></p>
		${asked && html`<${Confirm} danger title=${t`Delete the definition of ${name}?`} verb=${t`Delete`} done=${t`The definition of ${name} was deleted.`}
			word=${name} action=${remove} close=${() => ask(false)}>
			<p>${t`${name} in ${area} loses its owner, description, protection threshold, load balancing and default health check.`}
				${' '}${now.instances ? t`Its instances stay registered.` : t`It has no instances, so it leaves the list of services.`}</p><//>`}`;
}

function Definition({name, area, now, reload}) {
	const stored = {owner: now.owner ?? '', description: now.description ?? '', balance: now.balance ?? 'weighted', protect: String(now.protect ?? 0)};
	const edit = useEdit({id: `service ${area}/${name.toLowerCase()}`, value: stored, revision: now.revision ?? 0, storable: true});
	const {busy, error, run} = useAction(), [path, of] = pathOfService(name, area);
	const bind = (field) => ({value: edit.value[field], onInput: (e) => edit.set({[field]: e.target.value})});

	const save = async (e) => {
		e.preventDefault();
		// The request replaces the definition. The server puts back the secrets that it has hidden in the check.
		const next = {...edit.value, protect: numberOf(edit.value.protect), check: now.check};
		if (!await run(() => call('PUT', `${path}?${of}&if_revision=${edit.revision}`, next), t`Saved the settings of ${name}.`)) return;
		edit.saved();
		reload();
	};

	return html`<form onSubmit=${save}>
		<${Field} name="owner" label=${t`Owner`} hint=${t`The team or person responsible for the service.`}><input ...${bind('owner')} /><//>
		<${Field} name="description" label=${t`Description`}><input ...${bind('description')} /><//>
		<${Field} name="protect" label=${t`Protection threshold`} hint=${t`If the healthy fraction of instances falls below this, callers receive the last good list for up to 5 minutes. 0.3 is 30%; 0 disables it.`}>
			<input class="mono" inputmode="decimal" ...${bind('protect')} /><//>
		<${Field} name="balance" label=${t`Load balancing`}><select value=${edit.value.balance} onChange=${(e) => edit.set({balance: e.target.value})}>
			<option value="weighted">${t`weighted`}</option><option value="round_robin">${t`round robin`}</option><option value="least_busy">${t`least busy`}</option>
			<option value="hash">${t`request hash`}</option></select><//>
		${error && html`<${Problem} error=${error} />`}${!busy && html`<${Conflict} edit=${edit} />`}
		<p class="row"><button data-writes class="main" disabled=${busy || !edit.changed || edit.outdated}>${t`Save`}</button>
			${edit.changed && html`<button type="button" class="bare" onClick=${edit.discard}>${t`Discard`}</button>`}</p></form>`;
}
