// Two groups, or one group in two areas, key by key and side by side.
import {html} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Sides} from '../ui/diff.js';
import {Answer, Badge} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {api, itemPath, useAreas} from './config-data.js';
import {contentOf} from './config-stored.js';

export default function Compare({url}) {
	const overview = useGet(`${api}/overview?limit=1000`, {of: 'config:'}), groups = overview.data?.groups ?? [], areas = useAreas();
	const get = (name) => url.searchParams.get(name), inherited = get('own') !== 'true';
	const left = {group: get('left_group') ?? groups[0]?.name, area: get('left_area') ?? 'default'};
	const another = areas.find((a) => a.name !== left.area)?.name ?? 'default';
	const right = {group: get('right_group') ?? left.group, area: get('right_area') ?? another};

	const query = new URLSearchParams({
		left_area: left.area, left_group: left.group, right_area: right.area, right_group: right.group, effective: inherited,
	});
	const found = useGet(left.group ? `${api}/compare?${query}` : '', {of: 'config:'});
	if (!left.group) return html`<${Answer} of=${overview} none=${() => true} empty=${t`There is nothing to compare yet.`} />`;

	return html`<div class="row picks">
			<span><${Pick} label=${t`Left group`} name="left_group" value=${left.group} all=${groups} /> ${t`in`}
				${' '}<${Pick} label=${t`Left area`} name="left_area" value=${left.area} all=${areas} /></span>
			<span class="soft">${t`versus`}</span>
			<span><${Pick} label=${t`Right group`} name="right_group" value=${right.group} all=${groups} /> ${t`in`}
				${' '}<${Pick} label=${t`Right area`} name="right_area" value=${right.area} all=${areas} /></span>
			<label class="row push"><input type="checkbox" checked=${inherited} onChange=${(e) => setQuery({own: e.target.checked ? '' : 'true'})} />
				${t`Include inherited items`}</label></div>
		<${Answer} of=${found} none=${(d) => !d.keys.length} empty=${t`Neither side has any items.`}>${(d) => html`
			<${Keys} keys=${d.keys} ...${{left, right, inherited}} />`}<//>`;
}

const Pick = ({label, name, value, all}) => html`<select aria-label=${label} value=${value} onChange=${(e) => setQuery({[name]: e.target.value})}>
	${[...new Set([value, ...all.map((one) => one.name)])].sort().map((one) => html`<option value=${one}>${one}</option>`)}</select>`;

const fewPairs = 5; // so many are shown at once

// Keys lists what differs, and names what is the same.
function Keys({keys, left, right, inherited}) {
	const other = keys.filter((k) => k.status !== 'same'), same = keys.filter((k) => k.status === 'same');
	const only = {left: t`left only`, right: t`right only`};
	return html`<p>${other.length ? many(other.length, '1 key differs.', '{} keys differ.') : t`No differences.`}</p>
		${other.map((k) => html`<details class="pair" key=${k.key} open=${other.length <= fewPairs}>
			<summary><span class="mono">${k.key}</span> ${only[k.status] && html`<${Badge}>${only[k.status]}<//>`}</summary>
			<${Pair} of=${k} ...${{left, right, inherited}} /></details>`)}
		${same.length > 0 && html`<details class="pair"><summary class="soft">${many(same.length, '1 key is identical', '{} keys are identical')}</summary>
			<p class="mono">${same.map((k) => k.key).join(', ')}</p></details>`}`;
}

function Pair({of, left, right, inherited}) {
	const part = encodeURIComponent;
	const effective = ({group, area}) => `${api}/effective/${part(group)}/${part(of.key)}?explain=true&area=${part(area)}`;
	const path = (side) => inherited ? effective(side) : itemPath({...side, key: of.key});
	const a = useGet(of.status === 'right' ? '' : path(left), {of: 'config:'}), b = useGet(of.status === 'left' ? '' : path(right), {of: 'config:'});

	// The server has found that the two differ.
	const text = (data, side) => contentOf(data?.values?.[0] ?? data, side), name = (side) => `${side.group} / ${side.area}`;
	const both = {
		data: (a.data || of.status === 'right') && (b.data || of.status === 'left'), error: a.error ?? b.error,
		reload: () => { a.reload(); b.reload(); },
	};
	return html`<${Answer} of=${both}>${() => html`<${Sides} from=${text(a.data, 'left')} to=${text(b.data, 'right')} left=${name(left)} right=${name(right)} />`}<//>`;
}
