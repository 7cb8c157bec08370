// Areas: the tree in which configuration is inherited.
import {html, useState} from '../lib/preact.js';
import {Managed} from '../ui/managed.js';
import {Answer, Confirm, Field} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import Scopes from './config-scopes.js';

const path = (name) => '/v1/warehouse/areas/' + encodeURIComponent(name);

export default function Areas({url}) {
	const areas = useGet('/v1/warehouse/areas?limit=1000', {of: 'areas'}), [dialog, show] = useState(null);
	const chosen = url.searchParams.get('area'), ask = (what, area) => () => show({what, area});

	return html`<p class="soft">${t`An area inherits configuration from its parent. Each client specifies the area it runs in.`}</p>
		<${Answer} of=${areas}>${({areas: all, next_page_token: more}) => html`
			<ul class="areas" aria-label=${t`Areas`}>${flatten(all).map((row) => html`
				<${Area} key=${row.area.name} ...${row} chosen=${row.area.name === chosen} ask=${ask} />`)}</ul>
			${more && html`<p class="soft">${t`The first 1,000 areas are shown.`}</p>`}
			<${Scopes} areas=${all} />`}<//>
		${dialog && html`<${dialog.what} area=${dialog.area} areas=${areas.data.areas} done=${areas.reload} close=${() => show(null)} />`}`;
}

// flatten gives the tree as rows, each parent before what is below it.
function flatten(areas) {
	const below = Map.groupBy(areas, (a) => a.parent), rows = [];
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

	return html`<${Confirm} title=${t`New area under ${area.name}`} verb=${t`Create`} action=${make} close=${close}>
		<${Field} name="name" label=${t`Name`} hint=${t`Letters, digits, _ and -, separated by dots. For example, eu or eu.north.`}>
			<input class="mono" required maxlength="128" autocomplete="off" spellcheck="false" autofocus value=${now.name} onInput=${change('name')} /><//>
		<${Field} name="description" label=${t`Description`}><input maxlength="256" value=${now.description} onInput=${change('description')} /><//><//>`;
}

// Change moves an area, or describes it. What is below it can't become its parent.
function Change({area, areas, done, close}) {
	const [now, set] = useState({parent: area.parent, description: area.description ?? ''});
	const change = (name) => (e) => set({...now, [name]: e.target.value});
	const save = () => call('PATCH', `${path(area.name)}?if_revision=${area.revision}`, now).then(done);

	const rows = flatten(areas), at = rows.findIndex((r) => r.area.name === area.name);
	const end = rows.findIndex((r, i) => i > at && r.depth <= rows[at].depth), size = (end < 0 ? rows.length : end) - at - 1;
	const parents = rows.toSpliced(at, size + 1).map((r) => r.area.name);
	return html`<${Confirm} title=${t`Edit ${area.name}`} verb=${t`Save`} action=${save} close=${close}>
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
	return html`<${Confirm} danger title=${t`Delete area ${area.name}?`} verb=${t`Delete`} word=${area.name} action=${remove} close=${close}>
		<p class="soft">${t`An area can be deleted only if it has no items and no child areas.`}</p><//>`;
}
