// Register offers an instance for a program that doesn't do it by itself. It stays until somebody takes it back.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {numberOf} from '../ui/field-errors.js';
import {Field, Form, NameField} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {t} from '../ui/text.js';
import {addressOf} from './services-parts.js';

export function Register({service: given = '', area: givenArea = 'default', close}) {
	const [service, name] = useState(given), [area, place] = useState(givenArea), [address, locate] = useState(''), [port, choose] = useState('');
	const [type, check] = useState('tcp'), [target, aim] = useState('/health');
	const submit = async () => {
		const checks = type ? [{type, ...(type === 'http' && {target})}] : [];
		const answer = await call('POST', '/v1/naming/instances', {new: true, instances: [{service, area, addresses: [address], port: numberOf(port), persistent: true, checks}]});
		go(addressOf({name: service, area}));
		return answer;
	};

	return html`<${Form} title=${t`Register an instance`} creates verb=${t`Register`} ready=${service && address && port} submit=${submit} close=${close}>
		<p class="soft">${t`For applications that do not register themselves. The instance stays until you deregister it.`}</p>
		<${Field} name="service" label=${t`Service`}><input class="mono" value=${service} spellcheck="false" autofocus=${!given} onInput=${(e) => name(e.target.value)} /><//>
		<${Field} name="area" label=${t`Area`}><input class="mono" value=${area} spellcheck="false" onInput=${(e) => place(e.target.value)} /><//>
		<${NameField} name="addresses" label=${t`Address`} hint=${t`IP address or host name.`} taken=${t`This service already has an instance at this address and port.`}>
			<input class="mono" value=${address} spellcheck="false" autofocus=${given} onInput=${(e) => locate(e.target.value)} /><//>
		<${Field} name="port" label=${t`Port`}><input class="mono" inputmode="numeric" value=${port} onInput=${(e) => choose(e.target.value)} /><//>
		<${Field} name="checks.type" label=${t`Health check`}><select value=${type} onChange=${(e) => check(e.target.value)}><option value="tcp">${t`TCP`}</option>
			<option value="http">${t`HTTP`}</option><option value="grpc">${t`gRPC`}</option><option value="">${t`none`}</option></select><//>
		${type === 'http' && html`<${Field} name="checks.target" label=${t`Path`}><input class="mono" value=${target} spellcheck="false" onInput=${(e) => aim(e.target.value)} /><//>`}<//>`;
}
