// What a value says beside its contents, and what belongs to a group in every area.
import {html, useRef} from '../lib/preact.js';
import {useEdit} from '../ui/edit.js';
import {Managed} from '../ui/managed.js';
import {Field, Form} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {isRefused} from '../ui/standing.js';
import {t} from '../ui/text.js';
import {api, itemPath, nameOf} from './config-data.js';
import {NotLoaded, contentPath, useAtRevision} from './config-stored.js';

export function ItemSettings({at, own, reload, close}) {
	const schema = useAtRevision(own.schema ? contentPath(at, 'schema') : '', own.revision);

	// The response with the schema has the other settings too, at the same revision.
	const last = useRef(null);
	last.current = own.schema ? schema.data ?? last.current : own;
	if (!last.current) return html`<${NotLoaded} title=${t`Settings`} of=${schema} close=${close} />`;
	return html`<${ItemFields} ...${{at, reload, close}} item=${last.current} />`;
}

// ItemFields sends only what was changed.
function ItemFields({at, item, reload, close}) {
	const stored = {description: item.description ?? '', read_only: !!item.read_only, schema: item.content ?? ''};
	const edit = useEdit({value: stored, revision: item.revision}), now = edit.value;
	const changes = Object.fromEntries(Object.entries(now).filter(([name, value]) => value !== edit.base[name]));
	const save = () => call('PATCH', `${itemPath(at)}?if_revision=${edit.revision}`, changes).finally(reload);
	const change = (name) => (e) => edit.set({[name]: e.target.value});

	return html`<${Form} title=${t`Settings`} verb=${t`Save`} done=${t`The settings of ${nameOf(at)} were saved.`}
		edit=${edit} ready=${edit.changed} submit=${save} close=${close}><p class="mono soft">${nameOf(at)}</p>
		<${Managed} list="config" item=${at} explain />
		<${Field} name="description" label=${t`Description`}><input maxlength="256" value=${now.description} onInput=${change('description')} /><//>
		<${Field} name="schema" label=${t`JSON Schema`} hint=${t`Content that does not match the schema is rejected.`}>
			<textarea class="mono" rows="8" spellcheck="false" value=${now.schema} onInput=${change('schema')} /><//>
		<label class="row"><input type="checkbox" checked=${now.read_only} onChange=${(e) => edit.set({read_only: e.target.checked})} />
			${t`Read-only: reject all content changes`}</label><//>`;
}

// GroupSettings: the groups that a group quotes give their keys where it has none of its own.
export default function GroupSettings({group, close}) {
	const all = useGet(`${api}/groups`, {of: 'config:'}); // unlike the overview, it has the revisions
	const mayOnlyLook = all.error && isRefused(all.error);
	if (!all.data && !mayOnlyLook) return html`<${NotLoaded} title=${t`Group ${group.name}`} of=${all} close=${close} />`;

	const stored = mayOnlyLook ? group : all.data.groups.find((g) => g.name === group.name) ?? {name: group.name};
	return html`<${GroupFields} group=${stored} close=${close} />`;
}

function GroupFields({group, close}) {
	const stored = {description: group.description ?? '', quotes: (group.quotes ?? []).join(', '), review: !!group.review};
	const edit = useEdit({value: stored, revision: group.changed?.revision ?? 0}), now = edit.value;
	const change = (name) => (e) => edit.set({[name]: e.target.value}), path = `${api}/groups/${encodeURIComponent(group.name)}`;
	const save = () => call('PUT', `${path}?if_revision=${edit.revision}`, {...now, quotes: now.quotes.split(/[\s,]+/).filter(Boolean)});

	return html`<${Form} title=${t`Group ${group.name}`} verb=${t`Save`} done=${t`The settings of ${group.name} were saved.`}
		edit=${edit} ready=${edit.changed} submit=${save} close=${close}>
		<${Managed} list="config_groups" item=${group} explain />
		<${Field} name="description" label=${t`Description`}><input maxlength="256" value=${now.description} onInput=${change('description')} /><//>
		<${Field} name="quotes" label=${t`Included groups`}
			hint=${t`Keys that this group does not define come from the first included group that does. Every group includes global.`}>
			<input class="mono" placeholder="lib, common" value=${now.quotes} onInput=${change('quotes')} /><//>
		<label class="row"><input type="checkbox" checked=${now.review} onChange=${(e) => edit.set({review: e.target.checked})} />
			${t`Require review: only a user other than its last author can publish a change`}</label><//>`;
}
