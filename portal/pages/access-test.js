// Who may what: the rule that decides a request which nobody has to make.
import {html, useState} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Answer, Dot, Field} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {t} from '../ui/text.js';

const actions = ['read', 'watch', 'write', 'delete', 'draft', 'publish', 'consume', 'admin'];
const doors = ['http', 'native', 'etcd', 'nats', 'dns', 'consul', 'grpc', 'amqp'];

export function Test({url}) {
	const given = (name, other) => url.searchParams.get(name) ?? other;
	const [asked, set] = useState({user: given('user', ''), action: given('action', 'read'), resource: given('resource', ''), door: given('door', 'http'), client_id: given('client_id', '')});
	const isMQTT = asked.resource.startsWith('mqtt/');
	const input = (name) => (e) => set({...asked, [name]: e.target.value}), choice = (name, words) => html`<select value=${asked[name]} onChange=${input(name)}>
		${words.map((word) => html`<option>${word}</option>`)}</select>`;
	const submit = (e) => {
		e.preventDefault();
		setQuery(isMQTT ? {...asked, door: 'nats'} : {...asked, client_id: ''});
	};

	return html`<form class="row asks" onSubmit=${submit}>
			<${Field} name="user" label=${t`User`}><input class="mono" value=${asked.user} spellcheck="false" placeholder=${t`current user`} onInput=${input('user')} /><//>
			<${Field} name="action" label=${t`Action`}>${choice('action', actions)}<//>
			<${Field} name="resource" label=${t`Resource`}><input class="mono" value=${asked.resource} spellcheck="false" placeholder="key/shop/a" onInput=${input('resource')} /><//>
			${isMQTT
				? html`<${Field} name="client_id" label=${t`Client ID`}><input class="mono" value=${asked.client_id} spellcheck="false" onInput=${input('client_id')} /><//>`
				: html`<${Field} name="door" label=${t`Protocol`}>${choice('door', doors)}<//>`}
			<button class="main" disabled=${!asked.resource}>${t`Check`}</button></form>
		${given('resource', '') && html`<${Verdict} asked=${{user: given('user', ''), action: given('action', 'read'), resource: given('resource', ''), door: given('door', 'http'), client_id: given('client_id', '')}} />`}`;
}

function Verdict({asked}) {
	const verdict = useGet('/v1/auth/can?' + new URLSearchParams(Object.entries(asked).filter(([, value]) => value)));
	return html`<${Answer} of=${verdict}>${(d) => html`
		<h2><${Dot} is=${d.allowed ? 'good' : 'bad'} /> ${d.allowed ? t`Allowed` : t`Denied`}</h2>
		<p>${d.rule ? t`Matching rule: ${html`<code>${d.rule}</code>`}` : d.reason}</p>
		${d.role && html`<p>${d.group ? t`From role ${d.role} of group ${d.group}.` : t`From role ${d.role}.`}</p>`}`}<//>`;
}
