// Keys: the tree beside what is chosen in it, and what stands beside the keys.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {useMay} from '../ui/login.js';
import {Dialog, Field, Tabs} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {ago, t} from '../ui/text.js';
import {Claims} from './keys-claims.js';
import {FolderPage} from './keys-folder.js';
import {secondsOf} from './keys-lease.js';
import {Leases} from './keys-leases.js';
import {Quotas} from './keys-quotas.js';
import {Tree, addressOf} from './keys-tree.js';
import {KeyPage} from './keys-value.js';

const views = {
	locks: (url) => html`<${Claims} url=${url} kind="locks" />`,
	elections: (url) => html`<${Claims} url=${url} kind="elections" />`,
	leases: (url) => html`<${Leases} url=${url} />`,
	quotas: () => html`<${Quotas} />`,
};
const addressOfView = (name) => '/portal/keys?show=' + name;

// The address names a key (/portal/keys/app/db), a folder (/portal/keys/app/) or a view (/portal/keys?show=locks).
export default function Keys({url, rest}) {
	const mayCreate = useMay('changes', 'key') ?? true;
	const path = rest.join('/'), isFolder = !rest.length || rest.at(-1) === '', [isNew, askForNew] = useState(false);
	const show = url.searchParams.get('show'), view = views[show];
	const tabs = [[t`Keys`, '/portal/keys'], [t`Locks`, addressOfView('locks')], [t`Elections`, addressOfView('elections')],
		[t`Leases`, addressOfView('leases')], [t`Quotas`, addressOfView('quotas')]];

	const isOpen = path || url.searchParams.has('tab'); // phones have room for the tree or for this
	return html`<div class="keys tabbed ${isOpen && 'open'} ${view && 'wide'}">
		<div class="top"><${Tabs} label=${t`Views`} at=${view ? addressOfView(show) : '/portal/keys'} tabs=${tabs} />
			${mayCreate && html`<button data-writes class="push" onClick=${() => askForNew(true)}>${t`New key …`}</button>`}</div>
		${view ? html`<div class="key">${view(url)}</div>` : html`<${Tree} at=${path} isFolder=${isFolder} /><div class="key">
			${isFolder ? html`<${FolderPage} key=${path} url=${url} folder=${path} />` : html`<${KeyPage} key=${path} name=${path} url=${url} />`}</div>`}
		${isNew && html`<${NewKey} folder=${path.slice(0, path.lastIndexOf('/') + 1)} close=${() => askForNew(false)} />`}<${Lag} path=${path} isView=${Boolean(view)} /></div>`;
}

// Lag says when this node has lost its leader or is behind. The pages of keys read its own state, so that they go on then; it holds all that
// was written through it, and a save names the version that it replaces.
function Lag({path, isView}) {
	const read = isView ? 'status?stale=true' : 'tree?stale=true&limit=1&prefix=' + encodeURIComponent(path); // the status needs all keys
	const {data} = useGet('/v1/warehouse/' + read, {every: 5000}), {stale} = data ?? {};
	const age = stale && secondsOf(stale.lag_age);
	const since = ago(Date.now() - 1000 * (age ?? 0)), leaderless = stale?.leader_known === false;
	return (age > 5 || leaderless) && html`<div class="lag note warn" role="status">
		${leaderless ? t`This node has no leader. The keys are shown as of ${since}, and writes are unavailable.`
			: t`This node is behind the leader. The keys are shown as of ${since}.`}</div>`;
}

// NewKey goes to the address of a key that isn't there: who writes a value there makes it.
function NewKey({folder, close}) {
	const [name, type] = useState(folder), isFolder = name.endsWith('/'), isStep = /^\.{1,2}$/.test(name);
	const wrong = isStep ? t`A browser cannot open a key with this name.` : isFolder && name !== folder && t`Add a name after the slash.`;
	const submit = (e) => {
		e.preventDefault();
		close();
		go(addressOf(name));
	};
	return html`<${Dialog} kind="box" label=${t`New key`} close=${close}><form onSubmit=${submit}><h1>${t`New key`}</h1>
		<${Field} name="key" label=${t`Name`} hint=${t`Slashes group keys in the tree. The extensions .json, .yaml and .toml enable syntax highlighting and validation.`} error=${wrong}>
			<input class="mono" value=${name} spellcheck="false" autofocus onInput=${(e) => type(e.target.value)} /><//>
		<p class="row ends"><button type="button" onClick=${close}>${t`Cancel`}</button>
			<button class="main" disabled=${!name || isFolder || isStep}>${t`Next`}</button></p></form><//>`;
}
