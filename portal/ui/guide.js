// @ts-check
// The link from a page of the portal to its guide in the manual.
import {html} from '../lib/preact.js';
import {t} from './text.js';

/**
 * The guides by the path of a page, or by its path and tab.
 * @type {Record<string, string>}
 */
const guides = {
	'': 'docs/start/concepts.md',
	keys: 'docs/build/kv.md',
	config: 'docs/build/config-centre.md',
	services: 'docs/build/discovery.md',
	messages: 'docs/build/messaging.md',
	'messages/mqtt': 'docs/migrate/mqtt.md',
	'messages/policies': 'docs/migrate/policies.md',
	'messages/vhosts': 'docs/migrate/vhosts.md',
	pipelines: 'docs/build/pipelines.md',
	jobs: 'docs/build/jobs.md',
	hosts: 'docs/build/hosts.md',
	'hosts/apps': 'docs/build/apps.md',
	traces: 'docs/build/traces.md',
	alerts: 'docs/run/alerts.md',
	ids: 'docs/build/ids.md',
	sets: 'docs/build/manifests.md',
	access: 'docs/run/security.md',
	cluster: 'docs/run/operations.md',
};

/**
 * Returns the address at which the server has a page of the manual.
 * @param {string} source such as docs/build/jobs.md, with or without an anchor
 */
export const manualAddress = (source) => source.replace(/^docs\/(.*)\.md/, '/manual/$1.html');

export function GuideLink() {
	const [, , page = '', tab] = location.pathname.split('/');
	const guide = [`${page}/${tab}`, page, ''].find((path) => Object.hasOwn(guides, path)) ?? '';
	return html`<a class="place guide" href=${manualAddress(guides[guide])} target="_blank">${t`Guide to this page`} <span aria-hidden="true">↗</span></a>`;
}
