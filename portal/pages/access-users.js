// Users, groups and roles.
import {html, useState} from '../lib/preact.js';
import {callEach, Names} from '../ui/each.js';
import {checkUnchanged, useEdit} from '../ui/edit.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Answer, Badge, Confirm, Field, Form, NameField} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {isSame} from '../ui/values.js';
import {NewPassword} from './access-password.js';
import {RuleMeanings} from './access-rules.js';

const path = (kind, name) => `/v1/auth/${kind}/${encodeURIComponent(name)}`;

// Named is a list with a form for one of it, and one to delete several. deletion says what that does.
function Named({url, kind, columns, add, note, empty, deletion, Edit}) {
	const [edited, edit] = useState(null), [doomed, doom] = useState(null);
	const current = useGet(edited?.name && '/v1/auth/' + kind).data?.[kind].find((row) => row.name === edited.name);
	const remove = () => callEach(doomed.rows, (row) => row.name, (row) => call('DELETE', path(kind, row.name))).then(doomed.done);
	return html`<p class="row"><span class="soft">${note}</span><button data-writes class="push" onClick=${() => edit({})}>${add}</button></p>
		<${List} url=${url} path=${'/v1/auth/' + kind} whole field=${kind} columns=${columns} idOf=${(row) => row.name} open=${edit} empty=${empty}
			actions=${[{name: t`Delete …`, danger: true, run: (rows, done) => doom({rows, done})}]} />
		${edited && html`<${Edit} old=${current ?? edited} close=${() => edit(null)} />`}
		${doomed && html`<${Confirm} danger title=${many(doomed.rows.length, 'Delete 1 entry?', 'Delete {} entries?')} verb=${t`Delete`} action=${remove} close=${() => doom(null)}>
			<${Names} names=${doomed.rows.map((row) => row.name)} /><p>${deletion}</p><//>`}`;
}

// Choices has a box to tick for each user or role that there is, and for the chosen ones that one may not read.
export function Choices({legend, kind, chosen, choose}) {
	const list = useGet('/v1/auth/' + kind), [first] = useState(chosen);
	const toggle = (name) => choose(chosen.includes(name) ? chosen.filter((other) => other !== name) : [...chosen, name]);
	const withChosen = (all) => [...all, ...[...new Set([...first, ...chosen])].filter((name) => !all.some((one) => one.name === name)).map((name) => ({name}))];
	return html`<fieldset><legend>${legend}</legend><${Answer} of=${list}>${(d) => withChosen(d[kind]).map((one) => html`<label class="row">
		<input type="checkbox" checked=${chosen.includes(one.name)} onChange=${() => toggle(one.name)} /><span class="mono">${one.name}</span> <span class="soft">${one.description}</span></label>`)}<//></fieldset>`;
}

// useEntry edits some fields of a user, group, role or account. These have no revision, so the fields stand for it.
export const useEntry = (fields) => useEdit({value: fields, revision: fields});

// changesOf gives the fields that were edited. A list of roles replaces only the one that was seen, and an entry that
// somebody has deleted does not come back.
export const changesOf = (edit, isNew) => ({
	...Object.fromEntries(Object.entries(edit.value).filter(([field, value]) => !isSame(value, edit.base[field]))),
	if_roles: isNew ? undefined : edit.base.roles,
});

export function Users({url}) {
	const columns = [
		{name: 'name', head: t`User`, value: (u) => u.name, cell: (u) => html`<span class="mono">${u.name}</span>${u.disabled && html` <${Badge} is="warn">${t`disabled`}<//>`} <${Managed} list="users" item=${u} />`},
		{name: 'roles', head: t`Roles`, value: (u) => [...u.roles, ...(u.given ?? [])].join(' '),
			cell: (u) => html`${u.roles.join(' ')}${u.given?.map((role) => html` ${role} <${Badge}>${t`single sign-on`}<//>`)}`},
		{name: 'password', head: t`Login method`, value: (u) => u.password ? t`password` : u.name.startsWith('oidc/') ? t`single sign-on` : t`tokens only`},
		{name: 'description', head: t`Description`, value: (u) => u.description ?? ''},
	];
	return html`<${Named} url=${url} kind="users" columns=${columns} add=${t`New user …`} Edit=${EditUser}
		deletion=${t`Their tokens are revoked and their sessions end, on open connections too. Jobs, webhooks, pipelines and apps that they applied are blocked.`}
		note=${t`The roles of the user anonymous apply to unauthenticated clients.`} empty=${t`No users yet. Enabling authentication creates root, which has all permissions.`} />`;
}

// EditUser makes a user or changes one. An empty password leaves the one that it has.
function EditUser({old, close}) {
	const edit = useEntry({roles: old.roles ?? [], description: old.description ?? '', disabled: old.disabled ?? false}), user = edit.value;
	const [name, type] = useState(old.name ?? ''), [password, setPassword] = useState('');
	const submit = () => call('PUT', path('users', name) + (old.name ? '' : '?new=true'), {...changesOf(edit, !old.name), ...(password && {password})});

	return html`<${Form} title=${old.name ? t`User ${old.name}` : t`New user`} creates=${!old.name} edit=${edit} verb=${t`Save`} done=${t`Saved user ${name}.`} ready=${name} submit=${submit} close=${close}>
		${old.name && html`<${Managed} list="users" item=${old} explain />`}
		${!old.name && html`<${NameField} name="user name"><input class="mono" value=${name} spellcheck="false" autofocus onInput=${(e) => type(e.target.value)} /><//>`}
		<${NewPassword} name="password" label=${old.name ? t`New password` : t`Password`} value=${password} set=${setPassword}
			hint=${old.name ? t`Leave empty to keep the current password.` : t`Leave empty to allow only tokens.`} />
		<${Choices} legend=${t`Roles`} kind="roles" chosen=${user.roles} choose=${(roles) => edit.set({roles})} />
		${old.given?.length > 0 && html`<p class="note">${t`Roles from single sign-on, which each login updates: ${old.given.join(', ')}`}</p>`}
		<${Field} name="description" label=${t`Description`}><input value=${user.description} onInput=${(e) => edit.set({description: e.target.value})} /><//>
		<label class="row"><input type="checkbox" checked=${user.disabled} onChange=${(e) => edit.set({disabled: e.target.checked})} />${t`Disabled: deny all requests`}</label><//>`;
}

export function Groups({url}) {
	const columns = [
		{name: 'name', head: t`Group`, value: (g) => g.name, cell: (g) => html`<span class="mono">${g.name}</span> <${Managed} list="user_groups" item=${g} />`},
		{name: 'roles', head: t`Roles`, value: (g) => g.roles.join(' ')},
		{name: 'members', head: t`Members`, value: (g) => g.members.join(' ')},
		{name: 'description', head: t`Description`, value: (g) => g.description ?? ''},
	];
	return html`<${Named} url=${url} kind="groups" columns=${columns} add=${t`New group …`} Edit=${EditGroup}
		deletion=${t`The members stay, but lose the roles of these groups immediately, on open connections too.`}
		note=${t`Members have the group's roles in addition to their own.`} empty=${t`No groups yet.`} />`;
}

// EditGroup sends who comes and who goes, so that it brings nobody back whom somebody else has removed meanwhile.
function EditGroup({old, close}) {
	const edit = useEntry({roles: old.roles ?? [], description: old.description ?? ''}), group = edit.value;
	const [name, type] = useState(old.name ?? ''), [before] = useState(old.members ?? []), [members, setMembers] = useState(before);
	const without = (names, others) => names.filter((one) => !others.includes(one));
	const submit = () => call('PUT', path('groups', name) + (old.name ? '' : '?new=true'), {
		...changesOf(edit, !old.name), add: without(members, before), remove: without(before, members),
	});

	return html`<${Form} title=${old.name ? t`Group ${old.name}` : t`New group`} creates=${!old.name} edit=${edit} verb=${t`Save`} done=${t`Saved group ${name}.`} ready=${name} submit=${submit} close=${close}>
		${old.name && html`<${Managed} list="user_groups" item=${old} explain />`}
		${!old.name && html`<${NameField} name="group name"><input class="mono" value=${name} spellcheck="false" autofocus onInput=${(e) => type(e.target.value)} /><//>`}
		<${Choices} legend=${t`Roles`} kind="roles" chosen=${group.roles} choose=${(roles) => edit.set({roles})} />
		<${Choices} legend=${t`Members`} kind="users" chosen=${members} choose=${setMembers} />
		<${Field} name="description" label=${t`Description`}><input value=${group.description} onInput=${(e) => edit.set({description: e.target.value})} /><//><//>`;
}

export function Roles({url}) {
	const columns = [
		{name: 'name', head: t`Role`, value: (r) => r.name, cell: (r) => html`<span class="mono">${r.name}</span>${r.built_in && html` <${Badge}>${t`built-in`}<//>`} <${Managed} list="roles" item=${r} />`},
		{name: 'rules', head: t`Rules`, value: (r) => r.rules.join(' '), cell: (r) => html`<pre class="plain">${r.rules.join('\n')}</pre>`},
		{name: 'description', head: t`Description`, value: (r) => r.description ?? ''},
	];
	return html`<${Named} url=${url} kind="roles" columns=${columns} add=${t`New role …`} Edit=${EditRole}
		deletion=${t`Every user, group and service account loses these roles immediately, on open connections too. Their deny rules then no longer apply.`}
		note=${t`Access is denied unless a rule allows it. Deny rules take precedence.`} empty=${t`No roles yet.`} />`;
}

// EditRole leaves out the permissions that were granted through the etcd API. Sent back as rules, they would outlast their revocation there.
function EditRole({old, close}) {
	const all = old.rules ?? [], own = all.slice(0, all.length - (old.etcd_rules ?? 0)), granted = all.slice(own.length);
	const description = old.description ?? '', edit = useEdit({value: {rules: own.join('\n'), description}, revision: {all, description}});
	const [name, type] = useState(old.name ?? ''), lines = edit.value.rules.split('\n').map((line) => line.trim()).filter(Boolean);
	const submit = async () => {
		// The request replaces the description too, and its condition covers only the rules.
		const stored = old.name && (await call('GET', '/v1/auth/roles')).roles.find((role) => role.name === name);
		if (stored) checkUnchanged(edit.base.description, stored.description ?? '');

		return call('PUT', path('roles', name) + (old.name ? '' : '?new=true'), {
			rules: lines, description: edit.value.description, if_rules: old.name && edit.revision.all,
		});
	};

	return html`<${Form} title=${old.name ? t`Role ${old.name}` : t`New role`} creates=${!old.name} edit=${edit} verb=${t`Save`} done=${t`Saved role ${name}.`}
			ready=${name && !old.built_in} submit=${submit} close=${close}>
		${old.name && html`<${Managed} list="roles" item=${old} explain />`}
		${old.built_in && html`<p class="note">${t`Built-in roles cannot be changed.`}</p>`}
		${!old.name && html`<${NameField} name="role name"><input class="mono" value=${name} spellcheck="false" autofocus onInput=${(e) => type(e.target.value)} /><//>`}
		<${Field} name="rules" label=${t`Rules`} hint=${t`One per line, for example: allow read,write key/shop/*`}>
			<textarea class="mono" rows="8" spellcheck="false" value=${edit.value.rules} readonly=${old.built_in} onInput=${(e) => edit.set({rules: e.target.value})}></textarea><//>
		${granted.length > 0 && html`<div class="note">${t`These permissions were granted through the etcd API, and change only there:`}<pre class="plain">${granted.join('\n')}</pre></div>`}
		<${Field} name="description" label=${t`Description`}><input value=${edit.value.description} readonly=${old.built_in} onInput=${(e) => edit.set({description: e.target.value})} /><//>
		<${RuleMeanings} rules=${lines} /><//>`;
}
