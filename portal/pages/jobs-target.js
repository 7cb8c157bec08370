// What a job does: a request, a message, a worker's work, a program on a node or a command on hosts.
import {html} from '../lib/preact.js';
import {PairsField} from '../ui/parsed.js';
import {Field} from '../ui/parts.js';
import {t} from '../ui/text.js';
import {argumentSyntax, lineSyntax, TextField, textSyntax} from './jobs-fields.js';

const kinds = () => ({http: t`HTTP request`, worker: t`Worker queue`, message: t`Message`, command: t`Command on a node`, hosts: t`Command on hosts`});
const starts = {http: {url: ''}, worker: {queue: ''}, message: {topic: ''}, command: {program: ''}, hosts: {}};

// Target goes back to the stored target when its type is chosen again, since that has fields which are not shown here.
export function Target({target, stored, set}) {
	const kind = Object.keys(starts).find((name) => target?.[name]) ?? 'http', now = target?.[kind] ?? starts[kind];
	const field = (name, label, hint, props = {}) => html`<${Field} name="target.${kind}.${name}" label=${label} hint=${hint}>
		<input class="mono" spellcheck="false" value=${now[name] ?? ''} ...${props} onInput=${(e) => put(name, e.target.value)} /><//>`;
	const text = (name, label, hint, syntax) => html`<${TextField} name="target.${kind}.${name}" label=${label} hint=${hint} rows=${3} syntax=${syntax}
		value=${now[name]} set=${(value) => put(name, value)} />`;
	const long = (name, label, hint) => text(name, label, hint, textSyntax);
	const args = () => text('args', t`Arguments`, t`One per line. They are not interpreted by a shell.`, argumentSyntax);
	const pairs = (name, label, hint) => html`<${PairsField} name="target.${kind}.${name}" label=${label} hint=${hint} headers=${name === 'headers'}
		pairs=${now[name]} set=${(value) => put(name, value)} />`;
	const headers = () => pairs('headers', t`Headers`, t`One per line, such as X-Shop: north. A value shown as (hidden) is kept.`);
	const put = (name, value) => set({[kind]: {...now, [name]: value === '' && !(name in starts[kind]) ? undefined : value}});
	const template = t`A template: {{.Due}}, {{.Run}} and {{.Params.day}} are substituted. Leave empty to send the parameters as JSON.`;

	return html`<section><h2>${t`Target`}</h2>
		<${Field} name="target.${kind}" label=${t`Target type`}><select value=${kind} onChange=${(e) => set({[e.target.value]: stored[e.target.value] ?? starts[e.target.value]})}>
			${Object.entries(kinds()).map(([name, text]) => html`<option value=${name}>${text}</option>`)}</select><//>
		${kind === 'http' && html`<div class="fields">${field('url', t`URL`, t`For example, http://orders:8080/close.`, {placeholder: 'http://'})}
			<${Field} name="method" label=${t`Method`}><select value=${now.method || 'POST'} onChange=${(e) => put('method', e.target.value)}>${[...new Set(['POST', 'GET', 'PUT', 'PATCH', 'DELETE', now.method || 'POST'])].map((m) => html`<option>${m}</option>`)}</select><//></div>
			${(stored.http?.secret || now.secret) && field('secret', t`Signing secret`, t`(hidden) keeps the stored secret. If you change the URL, enter it again.`, {autocomplete: 'off'})}
			${headers()}${long('body', t`Body`, template)}`}
		${kind === 'worker' && html`${field('queue', t`Queue`, t`A worker on this queue executes the run.`)}${long('input', t`Input`, template)}`}
		${kind === 'message' && html`<div class="fields">${field('topic', t`Topic`)}${field('key', t`Routing key`)}</div>${headers()}${long('content', t`Content`, template)}`}
		${kind === 'command' && html`${field('program', t`Executable`, t`The absolute path, as listed in the nodes' scheduling.commands setting.`)}
			${args()}${pairs('env', t`Environment variables`, t`One per line, such as MODE=full. A value shown as (hidden) is kept.`)}`}
		${kind === 'hosts' && html`
			<label class="row"><input type="checkbox" checked=${!!now.all} onChange=${(e) => put('all', e.target.checked || '')} />${t`All hosts`}</label>
			<div class="fields">${text('names', t`Host names`, t`One per line.`, lineSyntax)}
				${pairs('labels', t`Host labels`, t`One per line, such as role=web.`)}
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
