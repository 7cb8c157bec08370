// What a client in an area gets of a group, and from which level each value comes.
import {html, useState} from '../lib/preact.js';
import {go, setQuery} from '../ui/address.js';
import {useMay} from '../ui/login.js';
import {Managed} from '../ui/managed.js';
import {Answer, Badge, Dialog, Table} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {many, num, t} from '../ui/text.js';
import {PublishDrafts} from './config-changes.js';
import {api, groupLink, itemLink, keysOf, nameOf, previewOf, useAreas} from './config-data.js';
import Export from './config-export.js';
import {Reached} from './config-listeners.js';
import NewValue from './config-new.js';
import GroupSettings from './config-settings.js';
import {PendingBadge} from './config-stale.js';

export default function Group({group, area, url}) {
	const areas = useAreas(), groups = useGet(`${api}/overview?limit=1000`, {of: 'config:'}).data?.groups ?? [];
	const ancestry = useGet(useMay('reads', 'area') ? `/v1/warehouse/areas/${encodeURIComponent(area)}/levels` : '', {of: 'areas'}).data;
	const given = useGet(`${api}/effective/${group}?explain=true&area=${encodeURIComponent(area)}`, {of: `config:${group}@${area}`});
	const keys = given.data ? keysOf(given.data) : [], drafts = keys.flatMap((k) => k.levels).filter((l) => l.draft && l.group === group);

	// A user who may not list areas still sees those that have items.
	const levels = ancestry?.levels ?? [...new Set([area, ...keys.flatMap((k) => k.levels.map((l) => l.area))])];
	const withItems = groups.find((g) => g.name === group)?.areas.map((name) => ({name})) ?? [];

	const [dialog, show] = useState(''), close = () => show('');
	const pick = (label, value, all, link) => html`<select aria-label=${label} value=${value} onChange=${(e) => go(link(e.target.value))}>
		${[...new Set([value, ...all.map((one) => one.name)])].sort().map((name) => html`<option value=${name}>${name}</option>`)}</select>`;
	const pickGroup = pick(t`Group`, group, groups, (name) => groupLink(name, area));
	const pickArea = pick(t`Area`, area, [...areas, ...withItems], (name) => groupLink(group, name));
	return html`<div class="soft"><a href="/portal/config">${t`Configuration`}</a></div>
		<div class="row"><h1>${t`Effective configuration of ${pickGroup} in ${pickArea}`}</h1>
			<a class="push" href="/portal/config?show=compare&left_group=${group}&right_area=${area}">${t`Compare`}</a>
			<button class="bare" onClick=${() => show('deleted')}>${t`Deleted items …`}</button>
			<button data-writes class="bare" onClick=${() => show('export')}>${t`Export …`}</button>
			<button class="bare" onClick=${() => show('settings')}>${t`Settings …`}</button>
			<button data-writes class="main" onClick=${() => show('new')}>${t`New item …`}</button></div>
		<p class="soft">${t`The value of the nearest area applies.`} <${Reached} group=${group} area=${area} /> <${Managed} list="config_groups" item=${{name: group}} /></p>
		${drafts.length > 0 && html`<div class="note row">${many(drafts.length, '1 draft is not published yet.', '{} drafts are not published yet.')}
			<button data-writes onClick=${() => show('drafts')}>${t`Review and publish …`}</button></div>`}
		<section class="levels"><${Answer} of=${given} none=${() => !keys.length}
			empty=${t`Group ${group} has no configuration in ${area} yet.`}>${() => html`<${Values} ...${{keys, levels, group, area}} filter=${url.searchParams.get('filter') ?? ''} />`}<//></section>
		${dialog === 'new' && html`<${Dialog} kind="box" label=${t`New item`} close=${close}><h1>${t`New item`}</h1>
			<${NewValue} ...${{group, area, close}} /><//>`}
		${dialog === 'deleted' && html`<${Deleted} group=${group} close=${close} />`}
		${dialog === 'export' && html`<${Export} group=${group} close=${close} />`}
		${dialog === 'drafts' && html`<${PublishDrafts} items=${drafts} done=${given.reload} close=${close} />`}
		${dialog === 'settings' && html`<${GroupSettings} group=${groups.find((g) => g.name === group) ?? {name: group}} close=${close} />`}`;
}

// Deleted lists what can be brought back, in all areas.
function Deleted({group, close}) {
	const items = useGet(`${api}/items?has=deleted&limit=1000&group=${encodeURIComponent(group)}`, {of: 'config:' + group});
	return html`<${Dialog} label=${t`Deleted items`} close=${close}><div class="row"><h1>${t`Deleted items`}</h1>
		<button class="push" onClick=${close}>${t`Close`}</button></div>
		<p class="soft">${t`The history of a deleted item is kept for a limited time. You can roll back to any release in it.`}</p>
		<${Answer} of=${items} none=${(d) => !d.items.length} empty=${t`No deleted items.`}>${(d) => html`<ul class="lines">${d.items.map((i) => html`
			<li><a class="mono" href=${itemLink(i)} onClick=${close}>${nameOf(i)}</a></li>`)}</ul>
			${d.next_page_token && html`<p class="soft">${t`The first ${num(d.items.length)} are shown.`}</p>`}`}<//><//>`;
}

const mostRows = 500, fewRows = 15; // nobody reads more in one table, and few need no filter

function Values({keys, levels, group, area, filter}) {
	const found = keys.filter((k) => k.key.toLowerCase().includes(filter.toLowerCase()));
	const columns = [
		[t`Key`, (k) => html`<${Key} of=${k} ...${{group, area}} />`],
		...levels.map((level) => [level, (k) => html`<${Level} ...${{k, level, group}} />`]),
	];
	return html`${keys.length > fewRows && html`<div class="row tools">
			<input type="search" aria-label=${t`Filter keys`} placeholder=${t`Filter keys`} value=${filter}
				onInput=${(e) => setQuery({filter: e.target.value})} />
			<span class="soft" role="status">${t`${num(found.length)} of ${num(keys.length)}`}</span></div>`}
		<${Table} label=${t`Items`} rows=${found.slice(0, mostRows)} columns=${columns} />
		${found.length > mostRows && html`<p class="soft">${t`The first ${num(mostRows)} are shown.`}</p>`}`;
}

const Key = ({of, group, area}) => html`<a class="mono" href=${itemLink({area, group, key: of.key})} title=${of.key}>${of.key}</a>
	${of.problems?.map((problem) => html`<div class="problems"><${Badge} is="warn">${problem}<//></div>`)}`;

// Level is what one area says of a key, or the way to say something there.
function Level({k, level, group}) {
	const here = k.levels.filter((l) => l.area === level);
	if (here.length) return here.map((l) => html`<${Cell} level=${l} own=${group} />`);
	return html`<a class="override" href=${itemLink({area: level, group, key: k.key})} title=${t`Override in ${level}`}
		aria-label=${t`Set ${k.key} in ${level}`}>+</a>`;
}

// Cell tells what one item says: the value that counts, one that a nearer area covers, or nothing yet.
const Cell = ({level, own}) => html`<a class="cell" href=${itemLink(level)} title=${level.counts ? undefined : t`Does not apply here`}>
	${level.which ? html`<span class="mono ${level.counts ? 'from' : 'covered'}">
		${previewOf(level)}</span>`
		: html`<span class="soft">${t`not published`}</span>`}
	${level.group !== own && html`<${Badge}>${t`from ${level.group}`}<//>`}
	${level.draft && html`<${PendingBadge} item=${level} which="draft" is="accent" name=${t`draft`} />`}
	${level.scheduled && html`<${PendingBadge} item=${level} which="scheduled" name=${t`scheduled`} />`}
	${level.gray?.map((g) => html`<${PendingBadge} item=${level} which="gray:${g.name}" is="warn" name=${g.name} />`)}</a>`;
