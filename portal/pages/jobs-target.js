// What a job does: a request, a message, a worker's work, a program on a node or a command on hosts.
import {html, useState} from '../lib/preact.js';
import {Field} from '../ui/parts.js';
import {t} from '../ui/text.js';
import {readPairs, writePairs} from './jobs-data.js';

const kinds = () => ({http: t`HTTP request`, worker: t`Worker queue`, message: t`Message`, command: t`Command on a node`, hosts: t`Command on hosts`});
const starts = {http: {url: ''}, worker: {queue: ''}, message: {topic: ''}, command: {program: ''}, hosts: {}};

export function Target({target = {}, set}) {
	const kind = Object.keys(starts).find((name) => target[name]) ?? 'http', now = target[kind] ?? starts[kind];
	const field = (name, label, hint, props = {}) => html`<${Field} name="target.${kind}.${name}" label=${label} hint=${hint}>
		<input class="mono" spellcheck="false" value=${now[name] ?? ''} ...${props} onInput=${(e) => put(name, e.target.value)} /><//>`;
	const long = (name, label, hint) => html`<${Field} name="target.${kind}.${name}" label=${label} hint=${hint}>
		<textarea class="mono" rows="3" spellcheck="false" value=${now[name] ?? ''} onInput=${(e) => put(name, e.target.value)}></textarea><//>`;
	const lines = (name, label, hint) => html`<${Field} name="target.${kind}.${name}" label=${label} hint=${hint}><textarea class="mono" rows="3" spellcheck="false" value=${(now[name] ?? []).join('\n')}
		onInput=${(e) => put(name, e.target.value && e.target.value.split('\n'))}></textarea><//>`;
	const args = () => lines('args', t`Arguments`, t`One per line. They are not interpreted by a shell.`);
	const put = (name, value) => set({[kind]: {...now, [name]: value === '' && !(name in starts[kind]) ? undefined : value}});
	const template = t`A template: {{.Due}}, {{.Run}} and {{.Params.day}} are substituted. Leave empty to send the parameters as JSON.`;

	return html`<section><h2>${t`Target`}</h2>
		<${Field} name="target.${kind}" label=${t`Target type`}><select value=${kind} onChange=${(e) => set({[e.target.value]: starts[e.target.value]})}>
			${Object.entries(kinds()).map(([name, text]) => html`<option value=${name}>${text}</option>`)}</select><//>
		${kind === 'http' && html`<div class="fields">${field('url', t`URL`, t`For example, http://orders:8080/close.`, {placeholder: 'http://'})}
			<${Field} name="method" label=${t`Method`}><select value=${now.method || 'POST'} onChange=${(e) => put('method', e.target.value)}>${['POST', 'GET', 'PUT', 'PATCH', 'DELETE'].map((m) => html`<option>${m}</option>`)}</select><//></div>
			${long('body', t`Body`, template)}`}
		${kind === 'worker' && html`${field('queue', t`Queue`, t`A worker on this queue executes the run.`)}${long('input', t`Input`, template)}`}
		${kind === 'message' && html`<div class="fields">${field('topic', t`Topic`)}${field('key', t`Routing key`)}</div>${long('content', t`Content`, template)}`}
		${kind === 'command' && html`${field('program', t`Executable`, t`The absolute path, as listed in the nodes' scheduling.commands setting.`)}
			${args()}`}
		${kind === 'hosts' && html`
			<label class="row"><input type="checkbox" checked=${!!now.all} onChange=${(e) => put('all', e.target.checked || '')} />${t`All hosts`}</label>
			<div class="fields">${lines('names', t`Host names`, t`One per line.`)}
				<${Pairs} name="target.hosts.labels" label=${t`Host labels`} hint=${t`One per line, such as role=web.`} pairs=${now.labels} set=${(labels) => put('labels', labels)} />
				${field('area', t`Host area`, t`Leave empty for all areas.`)}</div>
			<label class="row"><input type="checkbox" checked=${!!now.deep} onChange=${(e) => put('deep', e.target.checked || '')} />${t`Include attached clusters`}</label>
			<div class="fields">${field('command', t`Allowed command`, t`A name from the agents' allow-list.`)}
				${field('type', t`Processor type`, t`A message type, in place of a command.`)}</div>
			${(!now.type || Boolean(now.args?.length)) && args()}${(now.type || now.input) && long('input', t`Input`, template)}
			<div class="fields">${field('batch', t`Hosts per batch`, t`For example, 3 or 10%. Leave empty for all at once.`)}
				<${Field} name="target.hosts.max_failed" label=${t`Failed hosts tolerated`} hint=${t`With more, the remaining batches are skipped.`}><input type="number" min="0" value=${now.max_failed ?? ''}
					onInput=${(e) => put('max_failed', e.target.value && Number(e.target.value))} /><//></div>
			<label class="row"><input type="checkbox" checked=${now.bound_to_run ?? true} onChange=${(e) => put('bound_to_run', e.target.checked)} />${t`Apply the job's timeout and concurrency policy on each host`}</label>`}</section>`;
}

// Pairs keeps its text, since half a line is no pair yet.
export function Pairs({name, label, hint = t`One per line, such as day=monday.`, pairs, set}) {
	const [typed, type] = useState(() => writePairs(pairs));
	const change = (text) => {
		const next = readPairs(text);
		type(text);
		set(Object.keys(next).length ? next : undefined);
	};
	return html`<${Field} name=${name} label=${label} hint=${hint}><textarea class="mono" rows="2" spellcheck="false" value=${typed} onInput=${(e) => change(e.target.value)}></textarea><//>`;
}
