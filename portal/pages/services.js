// Services: who is there, how they are, and who uses whom. /portal/services/NAME?area=eu is one of them.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {isService} from '../ui/health.js';
import {List} from '../ui/list.js';
import {Managed} from '../ui/managed.js';
import {Answer, Dot, Tabs} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {many, num, t} from '../ui/text.js';
import {Callers} from './services-callers.js';
import {Marks, addressOf} from './services-parts.js';
import {Register} from './services-register.js';
import {Service} from './services-service.js';

const base = '/portal/services';

export default function Services({url, rest}) {
	const [asked, ask] = useState(false), show = url.searchParams.get('show') ?? '';
	if (rest[0]) return html`<${Service} key=${rest[0] + url.searchParams.get('area')} name=${rest[0]} url=${url} />`;

	return html`<${Sentence} register=${() => ask(true)} />
		<${Tabs} label=${t`Services`} at=${show ? `${base}?show=${show}` : base} tabs=${[[t`Services`, base], [t`Dependencies`, base + '?show=callers']]} />
		<section class="first">${show === 'callers' ? html`<${Callers} />` : html`<${All} url=${url} />`}</section>
		${asked && html`<${Register} close=${() => ask(false)} />`}`;
}

// Sentence says whether all are healthy, as far as the first page of services tells.
function Sentence({register}) {
	const services = useGet('/v1/naming/services?limit=1000', {of: 'services'});
	return html`<div class="row"><${Answer} of=${services}>${(d) => {
		const [is, line] = health(d.services ?? [], d.next_page_token, d.filtered);
		return html`<h1>${is && html`<${Dot} is=${is} />`}${line}</h1>`;
	}}<//><button data-writes class="push" onClick=${register}>${t`Register …`}</button></div>
		${services.data?.next_page_token && html`<p class="soft">${t`Based on the first ${num(services.data.services.length)} services.`}</p>`}
		${services.data?.filtered && html`<p class="soft">${t`Based on the services that you may read.`}</p>`}`;
}

function health(services, more, filtered) {
	const offered = services.filter(isService), gone = offered.filter((s) => !s.healthy);
	const offline = offered.reduce((sum, s) => sum + (s.offline ?? 0), 0);
	const sick = offered.reduce((sum, s) => sum + s.instances - s.healthy, 0) - offline;
	if (!offered.length) return ['', filtered ? t`Services` : t`No services are registered`];
	if (gone.length === 1) return ['bad', t`${gone[0].name} has no healthy instance`];
	if (gone.length) return ['bad', t`${num(gone.length)} services have no healthy instance`];
	if (sick) return ['warn', many(sick, '1 instance is unhealthy', '{} instances are unhealthy')];
	if (offline) return ['warn', many(offline, '1 instance is offline', '{} instances are offline')];
	if (more) return ['', t`The first ${num(offered.length)} services are healthy`];
	return ['good', offered.length === 1 ? t`1 service, healthy` : t`All ${num(offered.length)} services are healthy`];
}

function All({url}) {
	const columns = [
		{name: 'name', head: t`Service`, value: (s) => s.name, cell: (s) => html`<a class="mono" href=${addressOf(s)}>${s.name}</a> <${Managed} list="services" item=${s} />`},
		{name: 'healthy', head: t`Healthy`, value: (s) => s.instances ? s.healthy / s.instances : 0, cell: (s) => html`<${Marks} healthy=${s.healthy} all=${s.instances} />
			${s.offline > 0 && html` <span class="soft">${t`(${num(s.offline)} offline)`}</span>`}`},
		{name: 'area', head: t`Area`, value: (s) => s.area},
		{name: 'tags', head: t`Tags`, value: (s) => (s.tags ?? []).join(' ')},
		{name: 'owner', head: t`Owner`, value: (s) => s.owner ?? ''},
		{name: 'description', head: t`Description`, value: (s) => s.description ?? ''},
	];
	return html`<${List} url=${url} path="/v1/naming/services" field="services" of="services" columns=${columns} idOf=${(s) => s.area + '/' + s.name}
		open=${(s) => go(addressOf(s))} keep=${isService}
		empty=${html`${t`Applications register through a client or the API, or you can wrap them:`} <code>nekoq svc register shop --port 8080 -- ./shop</code>`} />`;
}
