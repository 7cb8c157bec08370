// The form for a new value. Any address is a value, so it only leads there: nothing is written before it is published.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {useMay} from '../ui/login.js';
import {Field} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {api, itemLink, useAreas} from './config-data.js';

const names = '[A-Za-z0-9_.\\-]+';

export default function NewValue({group = '', area = 'default', close}) {
	const [at, set] = useState({group, area, key: ''}), areas = useAreas(), mayListAreas = useMay('reads', 'area');
	const groups = useGet(`${api}/overview?limit=1000`).data?.groups ?? [];
	const change = (name) => (e) => set({...at, [name]: e.target.value});
	const open = (e) => {
		e.preventDefault();
		close?.();
		go(itemLink(at));
	};

	const name = {required: true, pattern: names, title: t`Letters, digits, _, - and . without spaces`, autocomplete: 'off', spellcheck: false};
	return html`<form onSubmit=${open}>
		<${Field} name="group" label=${t`Group`} hint=${t`Usually the application's name. A new name creates a group.`}>
			<input class="mono" list="groups" placeholder="shop" maxlength="128"
				autofocus=${!group} value=${at.group} onInput=${change('group')} ...${name} />
			<datalist id="groups">${groups.map((g) => html`<option value=${g.name} />`)}</datalist><//>
		<${Field} name="key" label=${t`Key`}
			hint=${t`The extension sets the format: app.yaml, app.json, app.toml, app.properties. Any other name is plain text.`}>
			<input class="mono" placeholder="app.yaml" maxlength="256" autofocus=${!!group} value=${at.key} onInput=${change('key')} ...${name} /><//>
		<${Field} name="area" label=${t`Area`}
			hint=${t`A value in default applies everywhere. Choose another area to override it there.`}>
			${mayListAreas === false ? html`<input class="mono" maxlength="128" value=${at.area} onInput=${change('area')} ...${name} />`
				: html`<select value=${at.area} onChange=${change('area')}>
					${[...new Set([at.area, ...areas.map((a) => a.name)])].sort().map((one) => html`<option value=${one}>${one}</option>`)}</select>`}<//>
		<p class="row ends">${close && html`<button type="button" onClick=${close}>${t`Cancel`}</button>`}
			<button class="main">${t`Open the editor`}</button></p></form>`;
}
