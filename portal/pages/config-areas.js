// Areas: the tree in which configuration is inherited.
import {html, useState} from '../lib/preact.js';
import {useEdit} from '../ui/edit.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Field, Form, NameField} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import Scopes from './config-scopes.js';

const path = (name) => '/v1/warehouse/areas/' + encodeURIComponent(name);

export default function Areas({url}) {
	const areas = useGet('/v1/warehouse/areas?limit=1000', {of: 'areas'}), [dialog, show] = useState(null);
	const chosen = url.searchParams.get('area'), ask = (what, area) => () => show({what, area});

	return html`<p class="soft">${t`An area inherits configuration from its parent. Each client specifies the area it runs in.`}</p>
		<${Answer} of=${areas} none=${(d) => !d.areas.length} empty=${t`You do not have permission to view these items.`}>${({areas: all, next_page_token: more}) => html`
			<ul class="areas" aria-label=${t`Areas`}>${flatten(all).map((row) => html`
				<${Area} key=${row.area.name} ...${row} chosen=${row.area.name === chosen} ask=${ask} />`)}</ul>
			${more && html`<p class="soft">${t`The first 1,000 areas are shown.`}</p>`}
			<${Scopes} areas=${all} />`}<//>
		${dialog && areas.data && html`<${dialog.what} area=${dialog.area} areas=${areas.data.areas} done=${areas.reload} close=${() => show(null)} />`}`;
}

// flatten gives the tree as rows, each parent before what is below it.
function flatten(areas) {
	// The user may not be allowed to see an area's parent.
	const names = new Set(areas.map((a) => a.name));
	const below = Map.groupBy(areas, (a) => names.has(a.parent) ? a.parent : ''), rows = [];
	const walk = (parent, depth) => {
		for (const area of below.get(parent) ?? []) {
			rows.push({area, depth});
			walk(area.name, depth + 1);
		}
	};
	walk('', 0);
	return rows;
}

const Area = ({area, depth, chosen, ask}) => html`<li style=${{paddingLeft: depth * 24 + 'px'}} aria-current=${chosen ? 'true' : undefined}>
	<span class="mono">${area.name}</span><${Managed} list="areas" item=${area} /><span class="soft about">${area.description}</span>
	<span class="row acts">
		<button data-writes class="bare" aria-label=${t`Add child to ${area.name}`} onClick=${ask(Make, area)}>${t`Add child …`}</button>
		${area.parent && html`
			<button data-writes class="bare" aria-label=${t`Edit ${area.name}`} onClick=${ask(Change, area)}>${t`Edit …`}</button>
			<button data-writes class="bare" aria-label=${t`Delete ${area.name}`} onClick=${ask(Remove, area)}>${t`Delete …`}</button>`}
	</span></li>`;

function Make({area, done, close}) {
	const [now, set] = useState({name: '', description: ''}), change = (name) => (e) => set({...now, [name]: e.target.value});
	const make = () => call('POST', '/v1/warehouse/areas', {...now, parent: area.name}).then(done);

	return html`<${Form} creates title=${t`New area under ${area.name}`} verb=${t`Create`} done=${t`Area ${now.name} was created.`} submit=${make} close=${close}>
		<${NameField} hint=${t`Letters, digits, _ and -, separated by dots. For example, eu or eu.north.`}>
			<input class="mono" required maxlength="128" autocomplete="off" spellcheck="false" autofocus value=${now.name} onInput=${change('name')} /><//>
		<${Field} name="description" label=${t`Description`}><input maxlength="256" value=${now.description} onInput=${change('description')} /><//><//>`;
}

// Change moves an area, or describes it. What is below it can't become its parent.
function Change({area: opened, areas, done, close}) {
	const area = areas.find((a) => a.name === opened.name) ?? opened;
	const edit = useEdit({value: {parent: area.parent, description: area.description ?? ''}, revision: area.revision}), now = edit.value;
	const change = (name) => (e) => edit.set({[name]: e.target.value});

	const changes = Object.fromEntries(Object.entries(now).filter(([name, value]) => value !== edit.base[name]));
	const save = () => call('PATCH', `${path(area.name)}?if_revision=${edit.revision}`, changes).then(done);

	const rows = flatten(areas), at = rows.findIndex((r) => r.area.name === area.name);
	const end = rows.findIndex((r, i) => i > at && r.depth <= rows[at]?.depth), size = (end < 0 ? rows.length : end) - at - 1;
	const parents = [...new Set([...rows.toSpliced(at, size + 1).map((r) => r.area.name), area.parent])];
	return html`<${Form} title=${t`Edit ${area.name}`} verb=${t`Save`} done=${t`Area ${area.name} was saved.`}
		edit=${edit} ready=${edit.changed} submit=${save} close=${close}>
		<${Managed} list="areas" item=${area} explain />
		<${Field} name="parent" label=${t`Parent area`}><select value=${now.parent} onChange=${change('parent')}>
			${parents.map((name) => html`<option value=${name}>${name}</option>`)}</select><//>
		${now.parent !== area.parent && html`<div class="note warn">
			${t`Clients in ${area.name} will inherit from ${now.parent} instead of ${area.parent}.`}
			${size > 0 && ' ' + many(size, '1 descendant area moves with it.', '{} descendant areas move with it.')}</div>`}
		<${Field} name="description" label=${t`Description`}><input maxlength="256" value=${now.description} onInput=${change('description')} /><//><//>`;
}

// Remove: the server refuses what is in use, and says by what.
function Remove({area, done, close}) {
	const remove = () => call('DELETE', `${path(area.name)}?if_revision=${area.revision}`).then(done);
	return html`<${Confirm} danger title=${t`Delete area ${area.name}?`} verb=${t`Delete`} word=${area.name} action=${remove} close=${close}
		done=${t`Area ${area.name} was deleted.`}>
		<p>${t`Clients can no longer read configuration in ${area.name}.`}</p>
		<p class="soft">${t`An area can be deleted only if it has no items and no child areas.`}</p><//>`;
}
