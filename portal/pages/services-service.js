// A service: its instances, what became of them, who uses it, and what is said of it.
import {html, useState} from '../lib/preact.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Answer, Dot, Tabs} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {many, num, t} from '../ui/text.js';
import {UsedBy} from './services-callers.js';
import {Decide} from './services-decide.js';
import {Instance} from './services-instance.js';
import {Decided, History, Status, hostPort, pathOfService} from './services-parts.js';
import {Register} from './services-register.js';
import {Settings} from './services-settings.js';

export function Service({name, url}) {
	const area = url.searchParams.get('area') ?? 'default', show = url.searchParams.get('show') ?? '', [asked, ask] = useState(false);
	const [path, of] = pathOfService(name, area), list = `${path}/instances?${of}&exact=true&disabled=true&subscriber=portal`;
	const here = `/portal/services/${encodeURIComponent(name)}?area=${encodeURIComponent(area)}`, instances = useGet(list, {of: 'services'});
	return html`<div class="soft"><a href="/portal/services">${t`Services`}</a> / ${area}</div>
		<div class="row"><h1 class="mono">${name}</h1><${Managed} list="services" item=${{area, name}} explain /><button data-writes class="push" onClick=${() => ask(true)}>${t`Register an instance …`}</button></div>
		<${Answer} of=${instances}>${(d) => html`<${Sentence} instances=${d.instances ?? []} isProtected=${d.protected} />`}<//>
		<${Tabs} label=${t`Service`} at=${show ? `${here}&show=${show}` : here} tabs=${[[t`Instances`, here], [t`History`, here + '&show=history'],
			[t`Subscribers`, here + '&show=callers'], [t`Settings`, here + '&show=settings']]} />
		<section class="first">${show === 'history' ? html`<${History} path=${path} of=${of} />` : show === 'callers' ? html`<${UsedBy} name=${name} />`
			: show === 'settings' ? html`<${Settings} name=${name} area=${area} />` : html`<${Instances} url=${url} list=${list} path=${path} of=${of} />`}</section>
		${asked && html`<${Register} service=${name} area=${area} close=${() => ask(false)} />`}`;
}

// getsRequests tells whether callers are told to use an instance.
const getsRequests = (i) => i.status !== 'critical' && !i.disabled && !i.draining && i.weight !== 0;

function Sentence({instances, isProtected}) {
	const priorities = instances.filter(getsRequests).map((i) => i.edited?.priority ?? 0), best = priorities.reduce((a, b) => Math.min(a, b), Infinity);
	const used = priorities.filter((priority) => priority === best).length, all = instances.length;
	if (!all) return html`<p class="soft">${t`No instances in this area.`}</p>`;
	const [is, line] = used === all ? ['good', many(all, '1 instance receives traffic.', 'All {} instances receive traffic.')]
		: used ? ['warn', t`${num(used)} of ${num(all)} instances receive traffic.`] : ['bad', t`No instance receives traffic.`];
	return html`<p class="lead"><${Dot} is=${is} />${line}
		${isProtected && html` <strong>${t`Below the protection threshold: callers also receive critical instances, for up to 5 minutes.`}</strong>`}</p>`;
}

function Instances({url, list, path, of}) {
	const [open, show] = useState(''), [asked, ask] = useState(null);
	const columns = [
		{name: 'id', head: t`Instance`, value: (i) => i.id, cell: (i) => html`<span class="mono">${i.id}</span> <${Managed} list="instances" item=${i} />`},
		{name: 'status', head: t`Status`, value: (i) => i.status, cell: (i) => html`<${Status} of=${i} /> <${Decided} instance=${i} />
			${i.reason && html`<div class="soft reason">${i.reason}</div>`}`},
		{name: 'address', head: t`Address`, value: hostPort, cell: (i) => html`<span class="mono">${hostPort(i)}</span>`},
		{name: 'weight', head: t`Weight`, value: (i) => i.weight ?? 1, num: true},
		{name: 'zone', head: t`Zone`, value: (i) => i.zone ?? ''},
		{name: 'version', head: t`Version`, value: (i) => i.version ?? ''},
		{name: 'tags', head: t`Tags`, value: (i) => (i.tags ?? []).join(' ')},
	];
	const decide = (what) => (instances, done) => ask({what, instances, done});
	return html`<${List} url=${url} path=${list} whole field="instances" of="services" columns=${columns} idOf=${(i) => i.id} open=${(i) => show(i.id)}
			empty=${t`No instances in this area.`} actions=${[{name: t`Drain …`, run: decide('drain')}, {name: t`Take offline …`, run: decide('offline')},
				{name: t`Bring online …`, run: decide('online')}, {name: t`Weight …`, run: decide('weight')}]} />
		${open && html`<${Instance} list=${list} path=${path} of=${of} id=${open} decide=${decide} close=${() => show('')} />`}
		${asked && html`<${Decide} path=${path} of=${of} ...${asked} close=${() => ask(null)} />`}`;
}
