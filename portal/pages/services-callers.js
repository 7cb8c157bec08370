// Who uses whom: programs on the left, the services that they have asked for on the right.
import {html} from '../lib/preact.js';
import {Links} from '../ui/links.js';
import {Answer, Table, When} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {num, t} from '../ui/text.js';

const most = 200; // lines that one can follow with the eye
const tools = ['portal', 'nekoq-cli']; // people who look are no users

const usersOf = (d) => (d.subscribers ?? []).filter((s) => !tools.includes(s.name));

const Cut = ({of}) => of.next_page_token && html`<p class="soft">${t`Based on the first ${num(of.subscribers.length)} subscribers.`}</p>`;

export function Callers() {
	const subscribers = useGet('/v1/naming/subscribers?limit=1000', {every: 5000}), services = useGet('/v1/naming/services?limit=1000', {of: 'services'});
	const known = Map.groupBy(services.data?.services ?? [], (s) => s.name.toLowerCase());
	const about = (name) => {
		const areas = known.get(name.toLowerCase()) ?? [], [service] = areas, total = (count) => areas.reduce((sum, s) => sum + s[count], 0);
		return service ? {href: '/portal/services/' + encodeURIComponent(service.name) + '?area=' + encodeURIComponent(service.area),
			note: total('instances') ? t`${num(total('healthy'))} of ${num(total('instances'))} healthy` : t`no instances`} : {};
	};
	return html`<${Answer} of=${subscribers} none=${(d) => !usersOf(d).length} empty=${t`No client has looked up a service in the last 10 minutes.`}>${(d) => {
		const pairs = new Map(usersOf(d).map((s) => [s.name + '→' + s.service, {from: s.name, to: s.service}])), lines = [...pairs.values()];
		return html`<${Links} label=${t`Dependencies`} lines=${lines.slice(0, most)} left=${about} right=${about} />
			${lines.length > most && html`<p class="soft">${t`Showing the first ${num(most)} of ${num(lines.length)}.`}</p>`}<${Cut} of=${d} />`;
	}}<//>`;
}

// UsedBy lists the programs that use one service.
export function UsedBy({name}) {
	const subscribers = useGet('/v1/naming/subscribers?limit=1000&service=' + encodeURIComponent(name), {every: 5000});
	return html`<${Answer} of=${subscribers} none=${(d) => !usersOf(d).length} empty=${t`No client has looked up this service in the last 10 minutes.`}>${(d) => html`
		<${Table} label=${t`Subscribers`} rows=${usersOf(d)} columns=${[
			[t`Client`, (s) => s.name], [t`Address`, (s) => html`<span class="mono">${s.address}</span>`], [t`Protocol`, (s) => s.door],
			[t`Watching`, (s) => s.watches ? t`yes` : '–'], [t`Last lookup`, (s) => html`<${When} at=${s.last} />`], [t`Node`, (s) => s.node]]} /><${Cut} of=${d} />`}<//>`;
}
