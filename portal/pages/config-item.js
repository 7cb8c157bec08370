// One value in one area: its editor, what it was before, and who gets something else. The other keys of the group stay in sight.
import {html, useEffect, useRef, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {useMay} from '../ui/login.js';
import {Managed} from '../ui/managed.js';
import {Answer, Badge, Problem, When} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {isRefused} from '../ui/standing.js';
import {t} from '../ui/text.js';
import {Secret} from '../ui/values.js';
import CompareContents from './config-contents.js';
import {api, groupLink, inheritedOf, itemLink, keysOf, previewOf, useAreas} from './config-data.js';
import Editing from './config-editing.js';
import {Reached} from './config-listeners.js';
import Side from './config-side.js';
import {useItem, useStored} from './config-stored.js';

export default function Item({at, url}) {
	const {key} = at, given = useEffective(at), items = useItem(at);

	const keys = given.data ? keysOf(given.data) : [], levels = keys.find((k) => k.key === key)?.levels ?? [];
	const item = items.data?.item, reload = () => { given.reload(); items.reload(); };
	return html`<div class="keys open"><${Places} ...${{at, keys}} />
		<div class="key"><${Answer} of=${items.data ? given : items}>${() => html`<${Value} key=${key} ...${{at, url, levels, item, reload}} />`}<//></div></div>`;
}

// useEffective reads the keys of the group, or only this one for a user who may not read them all.
function useEffective({area, group, key}) {
	const of = `config:${group}@${area}`, path = `${api}/effective/${encodeURIComponent(group)}`, query = `?explain=true&area=${encodeURIComponent(area)}`;
	const all = useGet(path + query, {of}), isLimited = all.error && isRefused(all.error);
	const one = useGet(isLimited ? `${path}/${encodeURIComponent(key)}${query}` : '', {of});
	if (!isLimited) return all;
	return one.error?.status === 404 ? {...one, data: {}, error: null} : one;
}

// Places lists the keys of the group, so that one gets from each to the next.
function Places({at, keys}) {
	const list = useRef(), known = keys.some((k) => k.key === at.key);
	useEffect(() => list.current.querySelector('[aria-current]')?.scrollIntoView({block: 'nearest'}), [known]);

	return html`<div class="tree plain" role="navigation" aria-label=${t`Keys of ${at.group}`} ref=${list}>
		<a class="up" href=${groupLink(at.group, at.area)}>${t`All items of ${at.group}`}</a>
		${keys.map((k) => html`<a href=${itemLink({...at, key: k.key})} aria-current=${k.key === at.key ? 'page' : undefined} title=${k.key}>
			<span class="mono">${k.key}</span>${k.levels.some((l) => l.draft) && html`<span class="push soft">${t`draft`}</span>`}</a>`)}
		${!known && html`<a href=${itemLink(at)} aria-current="page">
			<span class="mono">${at.key}</span><span class="soft push">${t`new`}</span></a>`}</div>`;
}

function Value({at, url, levels, item, reload}) {
	const {area, group, key} = at, own = item && !item.deleted ? item : undefined;
	const above = inheritedOf(levels, at), [revealed, reveal] = useState(false), stored = useStored(own, above, revealed);

	// The user may read some secrets, but not this one.
	const [denial, deny] = useState(null), isDenied = revealed && stored.error && isRefused(stored.error);
	useEffect(() => {
		if (!isDenied) return;
		deny(stored.error);
		reveal(false);
	}, [isDenied]);

	const isMasked = [stored.data?.live, stored.data?.start].some((content) => content instanceof Secret);
	const [left, right] = [url.searchParams.get('left'), url.searchParams.get('right')], mayReveal = useMay('reads', 'secret');
	return html`<div class="soft"><a href="/portal/config">${t`Configuration`}</a> / <a href=${groupLink(group, area)}>${group}</a></div>
		<h1>${t`${html`<span class="mono">${key}</span>`} in ${html`<${PickArea} at=${at} />`}`}</h1>
		<p class="soft"><${Standing} ...${{at, item, own, above}} /> ${own?.release && html`<${Reached} group=${group} />`} <${Managed} list="config" item=${at} explain /></p>
		${own?.review && html`<p class="soft">${t`Group ${own.review} requires review: save your change as a draft, and have another user publish it.`}</p>`}
		${own?.deletion && html`<div class="note warn">${t`Deletion drafted by ${own.deletion.actor}, ${html`<${When} at=${own.deletion.time} />`}`}</div>`}
		${own?.description && html`<p>${own.description}</p>`}
		${isMasked && html`<div class="note">${t`This value is secret and is not shown. Anything you enter replaces it.`}
			${' '}${mayReveal && html`<button class="bare" onClick=${() => reveal(true)}>${t`Reveal`}</button>`}</div>`}
		${isMasked && denial && html`<${Problem} error=${denial} />`}
		<div class="value"><div>
			${left && right && item ? html`<${CompareContents} ...${{at, item, left, right, reload}} />`
			: html`<${Answer} of=${stored}>${(data) => html`<${Editing} at=${at} stored=${data} reload=${reload} />`}<//>`}
			<${Levels} levels=${levels} at=${at} /></div>
		<${Side} ...${{at, item, own, reload}} /></div>`;
}

function PickArea({at}) {
	const names = [...new Set([at.area, ...useAreas().map((a) => a.name)])].sort();
	return html`<select aria-label=${t`Area`} value=${at.area} onChange=${(e) => go(itemLink({...at, area: e.target.value}))}>
		${names.map((name) => html`<option value=${name}>${name}</option>`)}</select>`;
}

// Standing says in a sentence what clients get here, and since when.
function Standing({at, item, own, above}) {
	const release = own?.release;
	if (release) return html`${t`Release ${release.number} is live. Published by ${release.actor} ${html`<${When} at=${release.time} />`}`}${
		release.comment ? `: “${release.comment}”.` : '.'}${own.gray?.length > 0 && ' ' + t`Canary releases: ${own.gray.map((g) => g.name).join(', ')}.`}`;

	const link = above && html`<a href=${itemLink(above)}>${above.area} / ${above.group}</a>`;
	if (above) return t`${at.area} inherits this value from ${link}. A value that you publish here applies to ${at.area} and its descendants.`;
	if (item?.deleted) return t`This item was deleted. Enter a new value, or roll back to an earlier release.`;
	if (own) return t`Not published yet: clients do not receive this item.`;
	return t`This item does not exist yet. Enter a value and publish it to clients in ${at.area}.`;
}

// Levels lists the items that could give this value, the nearest first.
const Levels = ({levels, at}) => levels.length > 1 && html`<section><h2>${t`Areas that define this key`}</h2><ul class="lines">
	${levels.map((l) => html`<li>
		<a href=${itemLink(l)} aria-current=${l.area === at.area && l.group === at.group ? 'page' : undefined}>${l.area} / ${l.group}</a>
		<span class="mono soft">${l.which ? previewOf(l) : t`not published`}</span>
		${l.counts && html`<${Badge} is="accent">${t`applies here`}<//>`}</li>`)}</ul></section>`;
