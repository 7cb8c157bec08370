// @ts-check
// Service accounts and their keys. The server returns a key's secret only once, when it creates the key.
import {html, useState} from '../lib/preact.js';
import {callEach, Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {useShownProblem} from '../ui/outcomes.js';
import {Badge, Confirm, Dialog, Field, Form, Problem, Table, When} from '../ui/parts.js';
import {call, useAction, useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {CreatedChoice} from './access-created.js';
import {changesOf, Choices, useEntry} from './access-users.js';

/** @typedef {{key: string, created: string, expires?: string}} Key */
/** @typedef {{service: string, roles: string[], description?: string, disabled?: boolean, keys: Key[]}} Account */
/** @typedef {{service: string, key: string, secret: string}} NewKey */
/** @typedef {Event & {target: HTMLInputElement}} InputEvent */

const maxKeys = 2;

/** @param {string} name */
const accountPath = (name) => '/v1/auth/services/' + encodeURIComponent(name);

/** @param {{url: URL}} props */
export function Accounts({url}) {
	const [dialog, setDialog] = useState(/** @type {unknown} */ (null));
	const close = () => setDialog(null);
	/** @param {NewKey} key */
	const showSecret = (key) => setDialog(html`<${Secret} created=${key} close=${close} />`);

	/** @type {{name: string, head: unknown, value: (account: Account) => string, cell?: (account: Account) => unknown}[]} */
	const columns = [
		{name: 'name', head: t`Service account`, value: (account) => account.service,
			cell: (account) => html`<span class="mono">${account.service}</span>${account.disabled && html` <${Badge} is="warn">${t`disabled`}<//>`}
				${' '}<${Managed} list="service_accounts" item=${account} />`},
		{name: 'roles', head: t`Roles`, value: (account) => account.roles.join(' ')},
		{name: 'keys', head: t`Access keys`, value: (account) => account.keys.map(({key}) => key).join(' '),
			cell: (account) => account.keys.map(({key}) => html`<span class="mono">${key}</span> `)},
		{name: 'description', head: t`Description`, value: (account) => account.description ?? ''},
	];

	/** @param {Account} account */
	const edit = (account) => setDialog(html`<${EditAccount} account=${account} showSecret=${showSecret} close=${close} />`);
	/** @type {(accounts: Account[], done: () => void) => void} */
	const remove = (accounts, done) => setDialog(html`<${DeleteAccounts} accounts=${accounts} done=${done} close=${close} />`);

	return html`<p class="row"><span class="soft">${t`An application authenticates with the access key and secret of its service account.`}</span>
			<button data-writes class="push" onClick=${() => setDialog(html`<${NewAccount} showSecret=${showSecret} close=${close} />`)}>${t`New service account …`}</button></p>
		<${List} url=${url} path="/v1/auth/services" whole field="accounts" columns=${columns} idOf=${(/** @type {Account} */ account) => account.service}
			open=${edit} actions=${[{name: t`Delete …`, danger: true, run: remove}]} empty=${t`No service accounts yet.`} />
		${dialog}`;
}

/** @param {{account: Account, change: (fields: Partial<Account>) => void}} props */
function AccountFields({account, change}) {
	return html`<${Choices} legend=${t`Roles`} kind="roles" chosen=${account.roles} choose=${(/** @type {string[]} */ roles) => change({roles})} />
		<${Field} name="description" label=${t`Description`}><input value=${account.description ?? ''} onInput=${(/** @type {InputEvent} */ e) => change({description: e.target.value})} /><//>`;
}

/**
 * NewAccount creates an account with its first key.
 * @param {{showSecret: (key: NewKey) => void, close: () => void}} props
 */
function NewAccount({showSecret, close}) {
	const [account, setAccount] = useState(/** @type {Account} */ ({service: '', roles: [], keys: []}));
	const [created, setCreated] = useState(false); // if only the key fails, a retry must not find the name taken
	const {busy, error, run} = useAction();
	/** @param {Partial<Account>} fields */
	const change = (fields) => setAccount({...account, ...fields});

	/** @param {Event} e */
	const submit = async (e) => {
		e.preventDefault();
		const key = await run(async () => {
			await call('PUT', accountPath(account.service) + (created ? '' : '?new=true'), {roles: account.roles, description: account.description});
			setCreated(true);
			return call('POST', accountPath(account.service) + '/keys', {});
		});
		if (key) showSecret(key);
	};

	const taken = /** @type {{code?: string} | null} */ (error)?.code === 'already_exists';
	useShownProblem(taken && error);
	return html`<${Dialog} kind="box" label=${t`New service account`} close=${close}><form onSubmit=${submit}><h1>${t`New service account`}</h1>
		<${Field} name="service name" label=${t`Name`} hint=${t`Usually the application's name, such as orders.`} error=${taken && t`This name is already in use.`}>
			<input class="mono" value=${account.service} readonly=${created} spellcheck="false" autofocus onInput=${(/** @type {InputEvent} */ e) => change({service: e.target.value})} /><//>
		<${AccountFields} account=${account} change=${change} />
		${error && !taken && html`<${Problem} error=${error} />`}
		<p class="row ends"><button type="button" onClick=${close}>${t`Cancel`}</button>
			<button class="main" disabled=${busy || !account.service}>${t`Create`}</button></p></form><//>`;
}

/** @param {{account: Account, showSecret: (key: NewKey) => void, close: () => void}} props */
function EditAccount({account: opened, showSecret, close}) {
	const list = /** @type {{accounts: Account[]} | null} */ (useGet('/v1/auth/services').data);
	const stored = list?.accounts.find(({service}) => service === opened.service) ?? opened;

	const edit = useEntry({roles: stored.roles, description: stored.description ?? '', disabled: stored.disabled ?? false});
	const account = {...stored, ...edit.value}, change = edit.set;
	const save = () => call('PUT', accountPath(account.service), changesOf(edit, false));

	return html`<${Form} title=${t`Service account ${account.service}`} edit=${edit} verb=${t`Save`}
			done=${t`Saved service account ${account.service}.`} submit=${save} close=${close}>
		<${Managed} list="service_accounts" item=${account} explain />
		<${AccountFields} account=${account} change=${change} />
		<label class="row"><input type="checkbox" checked=${account.disabled} onChange=${(/** @type {InputEvent} */ e) => change({disabled: e.target.checked})} />
			${t`Disabled: deny all requests`}</label>
		<${Keys} account=${stored} unsaved=${edit.changed} showSecret=${showSecret} /><//>`;
}

/**
 * Keys creates and revokes keys immediately. A new key replaces the dialog, so it waits until other changes are saved.
 * @param {{account: Account, unsaved: boolean, showSecret: (key: NewKey) => void}} props
 */
function Keys({account, unsaved, showSecret}) {
	const {keys} = account;
	const [revoking, setRevoking] = useState('');
	const [choice, choose] = useState('');
	const {busy, error, run} = useAction();
	const path = accountPath(account.service) + '/keys';

	const create = async () => {
		const key = await run(() => call('POST', path, {}));
		if (key) showSecret(key);
	};
	const revoke = async () => {
		const remove = () => call('DELETE', `${path}/${revoking}${choice && `?${choice}=true`}`);
		if (!await run(remove, t`Revoked access key ${revoking}.`)) return;

		setRevoking('');
		choose('');
	};

	/** @type {[head: unknown, cell: (key: Key) => unknown, kind?: 'num'][]} */
	const columns = [
		[t`Access key`, ({key}) => html`<span class="mono">${key}</span>`],
		[t`Created`, ({created}) => html`<${When} at=${created} />`],
		[t`Expires`, ({expires}) => expires ? html`<${When} at=${expires} />` : t`never`],
		['', ({key}) => html`<button data-writes type="button" class="bare danger acts" aria-label=${t`Revoke ${key}`} onClick=${() => setRevoking(key)}>${t`Revoke …`}</button>`, 'num'],
	];

	return html`<section class="first"><div class="row"><h2>${t`Access keys`}</h2>
			<button data-writes type="button" class="bare push" disabled=${busy || unsaved || keys.length >= maxKeys} onClick=${create}>${t`New access key`}</button></div>
		${keys.length > 0 && html`<${Table} label=${t`Access keys`} rows=${keys} columns=${columns} />`}
		${revoking ? html`<div class="note warn" role="alert">${t`Applications that use ${revoking} lose access immediately.`}
			<${CreatedChoice} value=${choice} set=${choose} />
			<button type="button" class="danger" disabled=${busy} onClick=${revoke}>${t`Revoke access key`}</button></div>`
		: html`<p class="soft lead">${t`An account can have two keys. To rotate, create a new key, deploy it, then revoke the old one.`}</p>`}
		${error && html`<${Problem} error=${error} />`}</section>`;
}

/** @param {{created: NewKey, close: () => void}} props */
function Secret({created, close}) {
	return html`<${Dialog} stays kind="box" label=${t`Copy the secret now`} close=${close}><h1>${t`Copy the secret now`}</h1>
		<p>${t`It will not be shown again.`}</p>
		<dl class="facts secret"><dt>${t`Service account`}</dt><dd class="mono">${created.service}</dd>
			<dt>${t`Access key`}</dt><dd class="mono">${created.key}</dd><dt>${t`Secret`}</dt><dd class="mono">${created.secret}</dd></dl>
		<p class="soft lead">${t`Send them as the user name and password, on any protocol:`}</p>
		<pre class="command mono">NEKOQ_USER=${created.key}:${created.secret}</pre>
		<p class="row ends"><button class="main" autofocus onClick=${close}>${t`Done`}</button></p><//>`;
}

/** @param {{accounts: Account[], done: () => void, close: () => void}} props */
function DeleteAccounts({accounts, done, close}) {
	const names = accounts.map((account) => account.service);
	const remove = () => callEach(accounts, ({service}) => service, ({service}) => call('DELETE', accountPath(service))).then(done);

	return html`<${Confirm} danger title=${many(names.length, 'Delete 1 service account?', 'Delete {} service accounts?')} verb=${t`Delete`} action=${remove} close=${close}>
		<${Names} names=${names} /><p>${t`This also revokes their access keys and tokens.`}</p><//>`;
}
