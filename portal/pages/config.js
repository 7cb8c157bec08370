// Configuration: what there is, what waits, and the ways to a group, an item, an area and who listens.
import {html, useState} from '../lib/preact.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Badge, Dialog, Tabs} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import Areas from './config-areas.js';
import Changes from './config-changes.js';
import Compare from './config-compare.js';
import {api, groupLink} from './config-data.js';
import Drafts from './config-drafts.js';
import Export from './config-export.js';
import Group from './config-group.js';
import Import from './config-import.js';
import Item from './config-item.js';
import Listeners from './config-listeners.js';
import NewValue from './config-new.js';

// /portal/config/GROUP/KEY?area=AREA is an item, without the key it is the group, and without both it is the start.
export default function Configuration({url, rest}) {
	const [group] = rest, key = rest[1] ?? url.searchParams.get('key'), area = url.searchParams.get('area');
	if (group && key) return html`<${Item} key=${`${area} ${group}`} at=${{area: area ?? 'default', group, key}} url=${url} />`;
	if (group) return html`<${Group} group=${group} area=${area ?? 'default'} url=${url} />`;
	return html`<${Start} url=${url} show=${url.searchParams.get('show') ?? (area ? 'areas' : '')} />`;
}

const start = '/portal/config';
const pages = {'': Groups, changes: Changes, drafts: Drafts, compare: Compare, areas: Areas, listeners: Listeners};

function Start({url, show}) {
	const there = useGet(`${api}/overview?limit=1`, {of: 'config:'}).data, waiting = there && there.drafts + there.scheduled + there.gray;
	const [dialog, open] = useState(''), close = () => open(''), Page = pages[show] ?? Groups;
	const tabs = [
		[t`Groups`, start], [waiting ? t`Pending (${waiting})` : t`Pending`, `${start}?show=changes`],
		[t`Drafts`, `${start}?show=drafts`], [t`Compare`, `${start}?show=compare`], [t`Areas`, `${start}?show=areas`], [t`Listeners`, `${start}?show=listeners`],
	];

	return html`<div class="row"><h1>${t`Configuration`}</h1>
			<button data-writes class="bare push" onClick=${() => open('export')}>${t`Export …`}</button>
			<button data-writes class="bare" onClick=${() => open('import')}>${t`Import …`}</button>
			<button data-writes class="main" onClick=${() => open('new')}>${t`New item …`}</button></div>
		<p class="soft">${there ? sentence(there) : ' '}</p>
		<${Tabs} label=${t`Configuration`} at=${show ? `${start}?show=${show}` : start} tabs=${tabs} />
		<section class="first"><${Page} url=${url} empty=${there?.items === 0} /></section>
		${dialog === 'new' && html`<${Dialog} kind="box" label=${t`New item`} close=${close}><h1>${t`New item`}</h1><${NewValue} close=${close} /><//>`}
		${dialog === 'export' && html`<${Export} close=${close} />`}
		${dialog === 'import' && html`<${Import} close=${close} />`}`;
}

// sentence says what there is, and what of it waits for somebody.
function sentence({items, drafts, scheduled, gray}) {
	const waits = [
		drafts && many(drafts, '1 draft', '{} drafts'),
		scheduled && many(scheduled, '1 scheduled release', '{} scheduled releases'),
		gray && many(gray, '1 item in a canary release', '{} items in canary releases'),
	].filter(Boolean).join(', ');
	const all = many(items, '1 item', '{} items');
	return waits ? t`${all}, with ${waits}.` : t`${all}.`;
}

function Groups({url, empty}) {
	if (empty) return html`<${Welcome} />`;
	const link = (g) => html`<a class="mono" href=${groupLink(g.name, g.areas[0] ?? 'default')}>${g.name}</a> <${Managed} list="config_groups" item=${g} />`;
	const about = (g) => [g.description, g.review && t`requires review`, g.quotes?.length && t`includes ${g.quotes.join(', ')}`].filter(Boolean).join('; ');
	const columns = [
		{name: 'name', head: t`Group`, value: (g) => g.name, cell: link},
		{name: 'items', head: t`Items`, value: (g) => g.items, num: true},
		{name: 'waiting', head: t`Pending`, value: (g) => g.drafts + g.scheduled + g.gray, cell: (g) => html`<${Waits} of=${g} />`},
		{name: 'areas', head: t`Defined in areas`, value: (g) => g.areas.join(', ')},
		{name: 'description', head: t`Description`, value: about},
	];
	return html`<${List} url=${url} path="${api}/overview" field="groups" of="config:" columns=${columns} idOf=${(g) => g.name}
		empty=${t`No groups yet.`} />`;
}

const Waits = ({of}) => html`${of.drafts > 0 && html`<${Badge} is="accent">${many(of.drafts, '1 draft', '{} drafts')}<//> `}
	${of.scheduled > 0 && html`<${Badge}>${t`${of.scheduled} scheduled`}<//> `}${of.gray > 0 && html`<${Badge} is="warn">${t`${of.gray} canary`}<//>`}`;

// Welcome explains the words to somebody who has never seen them, and makes the first value.
const Welcome = () => html`<div class="halves"><div data-writes><h2>${t`Create the first item`}</h2><${NewValue} /></div>
	<div><h2>${t`How it works`}</h2><ol class="steps">
		<li>${t`A group holds the configuration of one application, such as shop.`}</li>
		<li>${t`Each item has a key and a value: a whole file such as app.yaml, or a single setting.`}</li>
		<li>${t`Clients receive all items of their group and are notified of every change.`}</li>
		<li>${t`To see the effective configuration: ${html`<code>nekoq config effective shop</code>`}`}</li>
		<li>${t`Areas are regions or environments, such as eu. A value in default applies everywhere, unless an area overrides it.`}</li></ol></div></div>`;
