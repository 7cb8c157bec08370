// Register offers an instance for a program that doesn't do it by itself. It stays until somebody takes it back.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {numberOf} from '../ui/field-errors.js';
import {Field, Form, NameField} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {t} from '../ui/text.js';
import {addressOf} from './services-parts.js';

export function Register({service: given = '', area: givenArea = 'default', close}) {
	const [service, name] = useState(given), [area, place] = useState(givenArea);
	const [now, set] = useState({address: '', port: '', type: 'tcp', target: '/health'}), {address, port, type, target} = now;
	const submit = async () => {
		const checks = type ? [{type, ...(type === 'http' && {target})}] : [];
		const answer = await call('POST', '/v1/naming/instances', {new: true, instances: [{service, area, addresses: [address], port: numberOf(port), persistent: true, checks}]});
		go(addressOf({name: service, area}));
		return answer;
	};

	return html`<${Form} title=${t`Register an instance`} creates verb=${t`Register`} done=${t`An instance of ${service} was registered.`}
		ready=${service && address.trim() && port.trim()} submit=${submit} close=${close}>
		<p class="soft">${t`For applications that do not register themselves. The instance stays until you deregister it.`}</p>
		<${Field} name="service" label=${t`Service`}><input class="mono" value=${service} spellcheck="false" autofocus=${!given} onInput=${(e) => name(e.target.value)} /><//>
		<${Field} name="area" label=${t`Area`}><input class="mono" value=${area} spellcheck="false" onInput=${(e) => place(e.target.value)} /><//>
		<${InstanceFields} now=${now} set=${(fields) => set({...now, ...fields})} autofocus=${Boolean(given)} /><//>`;
}

export function InstanceFields({now, set, autofocus}) {
	const bind = (field) => ({value: now[field], onInput: (e) => set({[field]: e.target.value})});
	return html`<${NameField} name="addresses" label=${t`Address`} hint=${t`IP address or host name.`} taken=${t`This service already has an instance at this address and port.`}>
			<input class="mono" spellcheck="false" autofocus=${autofocus} ...${bind('address')} /><//>
		<${Field} name="port" label=${t`Port`}><input class="mono" inputmode="numeric" ...${bind('port')} /><//>
		<${Field} name="checks.type" label=${t`Health check`}><select value=${now.type} onChange=${(e) => set({type: e.target.value})}><option value="tcp">${t`TCP`}</option>
			<option value="http">${t`HTTP`}</option><option value="grpc">${t`gRPC`}</option><option value="">${t`none`}</option>
			${['ttl', 'static'].includes(now.type) && html`<option value=${now.type}>${now.type}</option>`}</select><//>
		${now.type === 'http' && html`<${Field} name="checks.target" label=${t`Path`}><input class="mono" spellcheck="false" ...${bind('target')} /><//>`}`;
}
