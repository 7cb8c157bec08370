// Scopes: rules that put programs which name no area into one.
import {html, useState} from '../lib/preact.js';
import {useEdit} from '../ui/edit.js';
import {numberOf} from '../ui/field-errors.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Field, Form, Table} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {api, whoGets} from './config-data.js';
import {RuleFields, RuleName} from './config-rule.js';

const path = (name) => `${api}/scopes/${encodeURIComponent(name)}`;

export default function Scopes({areas}) {
	const scopes = useGet(`${api}/scopes`, {of: 'config:'}), [making, make] = useState(false), [doomed, doom] = useState(null);
	const [opened, open] = useState(null), edited = scopes.data?.scopes.find((s) => s.name === opened?.name) ?? opened;
	const columns = [
		[t`Name`, (s) => html`<span class="mono">${s.name}</span> <${Managed} list="scopes" item=${s} />`], [t`Clients`, (s) => whoGets(s.rule)], [t`Area`, (s) => s.area],
		[t`Priority`, (s) => s.priority ?? 0, 'num'],
		['', (s) => html`<button data-writes class="bare" aria-label=${t`Edit ${s.name}`} onClick=${() => open(s)}>${t`Edit …`}</button>
			<button data-writes class="bare" aria-label=${t`Delete ${s.name}`} onClick=${() => doom(s)}>${t`Delete …`}</button>`, 'num'],
	];
	const remove = () => call('DELETE', path(doomed.name)).then(scopes.reload);
	return html`<section>
		<div class="row"><h2>${t`Area assignment rules`}</h2>
			<button data-writes class="bare push" onClick=${() => make(true)}>${t`New rule …`}</button></div>
		<p class="soft">${t`A client that specifies no area is assigned one by the first matching rule, or default if none matches.`}</p>
		<${Answer} of=${scopes} none=${(d) => !d.scopes.length} empty=${t`No rules: these clients are in default.`}>${(d) => html`
			<${Table} rows=${d.scopes} columns=${columns} />`}<//>
		${making && html`<${Make} areas=${areas} taken=${scopes.data?.scopes ?? []} done=${scopes.reload} close=${() => make(false)} />`}
		${edited && html`<${Change} scope=${edited} areas=${areas} done=${scopes.reload} close=${() => open(null)} />`}
		${doomed && html`<${Confirm} danger title=${t`Delete rule ${doomed.name}?`} verb=${t`Delete`} done=${t`Rule ${doomed.name} was deleted.`}
			action=${remove} close=${() => doom(null)}><p>${t`It assigns the area ${doomed.area} to: ${whoGets(doomed.rule)}`}</p>
			<p class="soft">${t`Matching clients fall back to the next rule, or to default.`}</p><//>`}</section>`;
}

const bodyOf = ({rule, area, priority}) => ({rule, area, priority: numberOf(priority)});

function Make({areas, taken, done, close}) {
	const first = areas.find((a) => a.parent)?.name ?? 'default', [name, setName] = useState('');
	const [now, set] = useState({rule: {}, area: first, priority: '0'});
	const make = () => call('PUT', path(name) + '?new=true', bodyOf(now)).then(done);
	const isTaken = taken.some((s) => s.name === name);
	return html`<${Form} title=${t`New rule`} verb=${t`Create`} done=${t`Rule ${name} was created.`} ready=${!isTaken} submit=${make} close=${close}>
		<${RuleName} name=${name} set=${setName} />${isTaken && html`<div class="note warn">${t`A rule with this name already exists.`}</div>`}
		<${ScopeFields} now=${now} set=${(fields) => set({...now, ...fields})} areas=${areas} /><//>`;
}

function Change({scope, areas, done, close}) {
	const edit = useEdit({value: {rule: scope.rule, area: scope.area, priority: String(scope.priority ?? 0)}, revision: scope.changed.revision});
	const save = () => call('PUT', `${path(scope.name)}?if_revision=${edit.revision}`, bodyOf(edit.value)).then(done);
	return html`<${Form} title=${t`Edit ${scope.name}`} verb=${t`Save`} done=${t`Rule ${scope.name} was saved.`}
		edit=${edit} ready=${edit.changed} submit=${save} close=${close}>
		<${Managed} list="scopes" item=${scope} explain /><${ScopeFields} now=${edit.value} set=${edit.set} areas=${areas} /><//>`;
}

const ScopeFields = ({now, set, areas}) => html`<${RuleFields} rule=${now.rule} set=${(rule) => set({rule})} />
	<${Field} name="area" label=${t`Assigned area`}><select value=${now.area} onChange=${(e) => set({area: e.target.value})}>
		${[...new Set([...areas.map((a) => a.name), now.area])].map((name) => html`<option value=${name}>${name}</option>`)}</select><//>
	<${Field} name="priority" label=${t`Priority`} hint=${t`Rules are tried from the highest priority down, and then by name.`}>
		<input type="number" required value=${now.priority} onInput=${(e) => set({priority: e.target.value})} /><//>`;
