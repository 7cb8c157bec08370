// @ts-check
// Span metrics, traces and logs.
import {html} from '../lib/preact.js';
import {Tabs} from '../ui/parts.js';
import {t} from '../ui/text.js';
import {Logs} from './traces-logs.js';
import {CallMap} from './traces-map.js';
import {base, linkTo} from './traces-parts.js';
import {TraceSearch} from './traces-search.js';
import {ServicePage} from './traces-service.js';
import {Services} from './traces-services.js';
import {TracePage} from './traces-trace.js';

/**
 * The pages of single items are service?name=NAME and trace/ID. A service's name can be any text, so it is not a path segment.
 * @param {{url: URL, rest: string[]}} props
 */
export default function Section({url, rest: [kind, id]}) {
	const name = url.searchParams.get('name');
	if (kind === 'service' && name) return html`<${ServicePage} key=${name} name=${name} url=${url} />`;
	if (kind === 'trace' && id) return html`<${TracePage} key=${id} id=${id} url=${url} />`;

	const tabs = [
		{name: t`Services`, path: base, Page: Services},
		{name: t`Find traces`, path: `${base}/search`, Page: TraceSearch},
		{name: t`Map`, path: `${base}/map`, Page: CallMap},
		{name: t`Logs`, path: `${base}/logs`, Page: Logs},
	];
	const current = tabs.find((tab) => tab.path === `${base}/${kind}`) ?? tabs[0];
	const hrefOf = (/** @type {{path: string}} */ tab) => linkTo(tab.path, {range: url.searchParams.get('range')});

	return html`<h1>${t`Traces and logs`}</h1>
		<${Tabs} label=${t`Traces and logs`} at=${hrefOf(current)} tabs=${tabs.map((tab) => [tab.name, hrefOf(tab)])} />
		<section class="first"><${current.Page} url=${url} /></section>`;
}
