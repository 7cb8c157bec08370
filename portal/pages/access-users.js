// Users, groups and roles.
import {html, useState} from '../lib/preact.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Badge, Confirm, Dialog, Field, Form, NameField} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {RuleMeanings} from './access-rules.js';

const path = (kind, name) => `/v1/auth/${kind}/${encodeURIComponent(name)}`;

// Named is a list with a form for one of it, and one to delete several.
function Named({url, kind, columns, add, note, empty, Edit}) {
	const [edited, edit] = useState(null), [doomed, doom] = useState(null), [round, begin] = useState(0);
	const remove = () => Promise.all(doomed.rows.map((row) => call('DELETE', path(kind, row.name)))).then(() => { doomed.done(); return {}; });
	return html`<p class="row"><span class="soft">${note}</span><button data-writes class="push" onClick=${() => edit({})}>${add}</button></p>
		<${List} key=${round} url=${url} path=${'/v1/auth/' + kind} whole field=${kind} columns=${columns} idOf=${(row) => row.name} open=${edit} empty=${empty}
			actions=${[{name: t`Delete …`, danger: true, run: (rows, done) => doom({rows, done})}]} />
		${edited && html`<${Edit} old=${edited} close=${() => { edit(null); begin(round + 1); }} />`}
		${doomed && html`<${Confirm} danger title=${t`Delete ${doomed.rows.map((row) => row.name).join(', ')}?`} verb=${t`Delete`} action=${remove} close=${() => doom(null)}>
			<p>${t`Clients that depend on this lose access immediately, including on open connections.`}</p><//>`}`;
}

// Choices has a box to tick for each user or role that there is.
export function Choices({legend, kind, chosen, choose}) {
	const all = useGet('/v1/auth/' + kind).data?.[kind] ?? [];
	const toggle = (name) => choose(chosen.includes(name) ? chosen.filter((other) => other !== name) : [...chosen, name]);
	return html`<fieldset><legend>${legend}</legend>${all.map((one) => html`<label class="row"><input type="checkbox" checked=${chosen.includes(one.name)}
		onChange=${() => toggle(one.name)} /><span class="mono">${one.name}</span> <span class="soft">${one.description}</span></label>`)}</fieldset>`;
}

export function Users({url}) {
	const columns = [
		{name: 'name', head: t`User`, value: (u) => u.name, cell: (u) => html`<span class="mono">${u.name}</span>${u.disabled && html` <${Badge} is="warn">${t`disabled`}<//>`} <${Managed} list="users" item=${u} />`},
		{name: 'roles', head: t`Roles`, value: (u) => [...u.roles, ...(u.given ?? [])].join(' '),
			cell: (u) => html`${u.roles.join(' ')}${u.given?.map((role) => html` ${role} <${Badge}>${t`single sign-on`}<//>`)}`},
		{name: 'password', head: t`Login method`, value: (u) => u.password ? t`password` : u.name.startsWith('oidc/') ? t`single sign-on` : t`tokens only`},
		{name: 'description', head: t`Description`, value: (u) => u.description ?? ''},
	];
	return html`<${Named} url=${url} kind="users" columns=${columns} add=${t`New user …`} Edit=${EditUser}
		note=${t`The roles of the user anonymous apply to unauthenticated clients.`} empty=${t`No users yet. Enabling authentication creates root, which has all permissions.`} />`;
}

// changesOf gives the fields that were edited. A list of roles replaces only the one that was seen.
const changesOf = (old, now, fields) => ({
	...Object.fromEntries(fields.filter((field) => String(now[field] || '') !== String(old[field] || '')).map((field) => [field, now[field]])),
	if_roles: old.roles,
});

// EditUser makes a user or changes one. An empty password leaves the one that it has.
function EditUser({old, close}) {
	const [user, set] = useState({name: '', roles: [], description: '', disabled: false, ...old, password: ''}), change = (part) => set({...user, ...part});
	const submit = () => call('PUT', path('users', user.name) + (old.name ? '' : '?new=true'), {
		...changesOf(old, user, ['roles', 'description', 'disabled']), ...(user.password && {password: user.password}),
	});

	return html`<${Form} title=${old.name ? t`User ${old.name}` : t`New user`} creates=${!old.name} verb=${t`Save`} ready=${user.name} submit=${submit} close=${close}>
		${old.name && html`<${Managed} list="users" item=${old} explain />`}
		${!old.name && html`<${NameField} name="user name"><input class="mono" value=${user.name} spellcheck="false" autofocus onInput=${(e) => change({name: e.target.value})} /><//>`}
		<${Field} name="password" label=${old.name ? t`New password` : t`Password`} hint=${old.name ? t`Leave empty to keep the current password.` : t`Leave empty to allow only tokens.`}>
			<input type="password" autocomplete="new-password" value=${user.password} onInput=${(e) => change({password: e.target.value})} /><//>
		<${Choices} legend=${t`Roles`} kind="roles" chosen=${user.roles} choose=${(roles) => change({roles})} />
		${old.given && html`<p class="note">${t`Roles from single sign-on, which each login updates: ${old.given.join(', ')}`}</p>`}
		<${Field} name="description" label=${t`Description`}><input value=${user.description} onInput=${(e) => change({description: e.target.value})} /><//>
		<label class="row"><input type="checkbox" checked=${user.disabled} onChange=${(e) => change({disabled: e.target.checked})} />${t`Disabled: deny all requests`}</label><//>`;
}

export function Groups({url}) {
	const columns = [
		{name: 'name', head: t`Group`, value: (g) => g.name, cell: (g) => html`<span class="mono">${g.name}</span> <${Managed} list="user_groups" item=${g} />`},
		{name: 'roles', head: t`Roles`, value: (g) => g.roles.join(' ')},
		{name: 'members', head: t`Members`, value: (g) => g.members.join(' ')},
		{name: 'description', head: t`Description`, value: (g) => g.description ?? ''},
	];
	return html`<${Named} url=${url} kind="groups" columns=${columns} add=${t`New group …`} Edit=${EditGroup}
		note=${t`Members have the group's roles in addition to their own.`} empty=${t`No groups yet.`} />`;
}

// EditGroup sends who comes and who goes, so that it brings nobody back whom somebody else has removed meanwhile.
function EditGroup({old, close}) {
	const [group, set] = useState({name: '', roles: [], members: [], description: '', ...old}), change = (part) => set({...group, ...part});
	const before = old.members ?? [], without = (names, others) => names.filter((name) => !others.includes(name));
	const submit = () => call('PUT', path('groups', group.name) + (old.name ? '' : '?new=true'), {
		...changesOf(old, group, ['roles', 'description']), add: without(group.members, before), remove: without(before, group.members),
	});

	return html`<${Form} title=${old.name ? t`Group ${old.name}` : t`New group`} creates=${!old.name} verb=${t`Save`} ready=${group.name} submit=${submit} close=${close}>
		${old.name && html`<${Managed} list="user_groups" item=${old} explain />`}
		${!old.name && html`<${NameField} name="group name"><input class="mono" value=${group.name} spellcheck="false" autofocus onInput=${(e) => change({name: e.target.value})} /><//>`}
		<${Choices} legend=${t`Roles`} kind="roles" chosen=${group.roles} choose=${(roles) => change({roles})} />
		<${Choices} legend=${t`Members`} kind="users" chosen=${group.members} choose=${(members) => change({members})} />
		<${Field} name="description" label=${t`Description`}><input value=${group.description} onInput=${(e) => change({description: e.target.value})} /><//><//>`;
}

export function Roles({url}) {
	const columns = [
		{name: 'name', head: t`Role`, value: (r) => r.name, cell: (r) => html`<span class="mono">${r.name}</span>${r.built_in && html` <${Badge}>${t`built-in`}<//>`} <${Managed} list="roles" item=${r} />`},
		{name: 'rules', head: t`Rules`, value: (r) => r.rules.join(' '), cell: (r) => html`<pre class="plain">${r.rules.join('\n')}</pre>`},
		{name: 'description', head: t`Description`, value: (r) => r.description ?? ''},
	];
	return html`<${Named} url=${url} kind="roles" columns=${columns} add=${t`New role …`} Edit=${EditRole}
		note=${t`Access is denied unless a rule allows it. Deny rules take precedence.`} empty=${t`No roles yet.`} />`;
}

function EditRole({old, close}) {
	const [name, type] = useState(old.name ?? ''), [rules, write] = useState((old.rules ?? []).join('\n')), [description, describe] = useState(old.description ?? '');
	const lines = rules.split('\n').map((line) => line.trim()).filter(Boolean);
	const [warnings, warn] = useState(null);
	let saved;
	const submit = async () => saved = await call('PUT', path('roles', name) + (old.name ? '' : '?new=true'), {rules: lines, description, if_rules: old.rules});
	const finish = () => saved?.warnings?.length ? warn(saved.warnings) : close();
	if (warnings) return html`<${Dialog} kind="box" label=${t`Role ${name}`} close=${close}><h1>${t`The role was saved with warnings`}</h1>
		${warnings.map((warning) => html`<p class="note warn">${warning}</p>`)}
		<p class="row ends"><button class="main" autofocus onClick=${close}>${t`Done`}</button></p><//>`;
	return html`<${Form} title=${old.name ? t`Role ${old.name}` : t`New role`} creates=${!old.name} verb=${t`Save`} ready=${name && !old.built_in} submit=${submit} close=${finish}>
		${old.name && html`<${Managed} list="roles" item=${old} explain />`}
		${old.built_in && html`<p class="note">${t`Built-in roles cannot be changed.`}</p>`}
		${!old.name && html`<${NameField} name="role name"><input class="mono" value=${name} spellcheck="false" autofocus onInput=${(e) => type(e.target.value)} /><//>`}
		<${Field} name="rules" label=${t`Rules`} hint=${t`One per line, for example: allow read,write key/shop/*`}>
			<textarea class="mono" rows="8" spellcheck="false" value=${rules} readonly=${old.built_in} onInput=${(e) => write(e.target.value)}></textarea><//>
		<${Field} name="description" label=${t`Description`}><input value=${description} readonly=${old.built_in} onInput=${(e) => describe(e.target.value)} /><//>
		<${RuleMeanings} rules=${lines} /><//>`;
}
