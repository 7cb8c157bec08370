// Settings of a service: what people want to know of it, and how its callers are protected.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {numberOf} from '../ui/field-errors.js';
import {Answer, Confirm, Field, Problem} from '../ui/parts.js';
import {call, useAction, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {pathOfService} from './services-parts.js';

export function Settings({name, area}) {
	const services = useGet(`/v1/naming/services?area=${encodeURIComponent(area)}&prefix=${encodeURIComponent(name)}`, {of: 'services'});
	const find = (d) => d.services?.find((s) => s.name.toLowerCase() === name.toLowerCase() && s.area === area) ?? {};
	return html`<${Answer} of=${services}>${(d) => html`<${Definition} name=${name} area=${area} now=${find(d)} reload=${services.reload} />
		${find(d).instances === 0 && html`<${Delete} name=${name} area=${area} />`}`}<//>`;
}

// A service without instances is listed, and needs attention, until its definition is deleted.
function Delete({name, area}) {
	const [asked, ask] = useState(false);
	const remove = () => call('DELETE', pathOfService(name, area).join('?')).then(() => { go('/portal/services'); return {}; });

	return html`<p><button data-writes class="danger" onClick=${() => ask(true)}>${t`Delete the definition …`}</button></p>
		${asked && html`<${Confirm} danger title=${t`Delete the definition of ${name}?`} verb=${t`Delete`} word=${name} action=${remove} close=${() => ask(false)} />`}`;
}

function Definition({name, area, now, reload}) {
	const [changed, change] = useState({}), [saved, setSaved] = useState(false), {busy, error, run} = useAction(), [path, of] = pathOfService(name, area);
	const set = (field, value) => { change({...changed, [field]: value}); setSaved(false); };
	const value = (field, usual) => changed[field] ?? now[field] ?? usual;
	const save = async (e) => {
		e.preventDefault();
		const next = {owner: value('owner', ''), description: value('description', ''), balance: value('balance', 'weighted'), protect: numberOf(value('protect', 0)), check: now.check};
		if (!await run(() => call('PUT', `${path}?${of}&if_revision=${now.revision ?? 0}`, next))) return;
		change({});
		setSaved(true);
		reload();
	};

	return html`<form onSubmit=${save}>
		<${Field} name="owner" label=${t`Owner`} hint=${t`The team or person responsible for the service.`}><input value=${value('owner', '')} onInput=${(e) => set('owner', e.target.value)} /><//>
		<${Field} name="description" label=${t`Description`}><input value=${value('description', '')} onInput=${(e) => set('description', e.target.value)} /><//>
		<${Field} name="protect" label=${t`Protection threshold`} hint=${t`If the healthy fraction of instances falls below this, callers receive the last good list for up to 5 minutes. 0.3 is 30%; 0 disables it.`}>
			<input class="mono" inputmode="decimal" value=${value('protect', 0)} onInput=${(e) => set('protect', e.target.value)} /><//>
		<${Field} name="balance" label=${t`Load balancing`}><select value=${value('balance', 'weighted')} onChange=${(e) => set('balance', e.target.value)}>
			<option value="weighted">${t`weighted`}</option><option value="round_robin">${t`round robin`}</option><option value="least_busy">${t`least busy`}</option>
			<option value="hash">${t`request hash`}</option></select><//>
		${error && html`<${Problem} error=${error} />`}
		<p class="row"><button data-writes class="main" disabled=${busy || !Object.keys(changed).length}>${t`Save`}</button>${saved && html`<span role="status" class="soft">${t`Saved`}</span>`}</p></form>`;
}
