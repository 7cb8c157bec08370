// @ts-check
// The mark of an item that a manifest's set manages.
import {html, useEffect, useState} from '../lib/preact.js';
import {getQuietly} from './server.js';
import {t} from './text.js';

/** @typedef {{list: string, name: string, state: 'listed' | 'dropped' | 'missing'}} SetItem */
/** @typedef {{name: string, source?: string, user?: string, applied?: string, items: SetItem[]}} ManifestSet */
/** @typedef {{topic: string, queue?: string, key?: string, headers?: Record<string, string>, match?: string, id?: string, amqp?: object}} Binding */

/** @param {string} name */
export const setLink = (name) => '/portal/sets?set=' + encodeURIComponent(name);

/**
 * quote returns a JSON string as Go writes it.
 * @param {string} text
 */
const quote = (text) => JSON.stringify(text).replaceAll('\u2028', '\\u2028').replaceAll('\u2029', '\\u2029');
/** @param {string} text */
const word = (text) => /[ "]/.test(text) ? quote(text) : text;
/** @param {string | undefined} text */
const nameOrAll = (text) => text ? word(text) : '""';
/** @type {(area: string | undefined, name: string) => string} */
const inArea = (area, name) => `${area || 'default'}/${name}`;

/** @param {Binding} binding */
function bindingName({topic, queue = '', key, headers = {}, match, id, amqp}) {
	const pairs = Object.keys(headers).sort().map((header) => `${quote(header)}:${quote(headers[header])}`);

	let name = `${word(topic)} -> ${word(queue)}`;
	if (key) name += ` key ${word(key)}`;
	if (pairs.length) name += ` ${match || 'all'} of {${pairs.join(',')}}`;
	if (amqp) name += ` id ${id}`;
	return name;
}

/**
 * itemNames tells what sets call an item of the API, as manifest/kinds_*.go does. Other lists use the field name.
 * @type {Record<string, (item: any) => string>}
 */
const itemNames = {
	apps: ({area, name}) => inArea(area, name),
	bindings: bindingName,
	calendars: ({calendar}) => calendar,
	config: ({area, group, key}) => inArea(area, `${group}/${key}`),
	instances: ({area, service, id}) => inArea(area, `${service.toLowerCase()}/${id}`),
	jobs: ({area, name}) => inArea(area, name),
	limits: ({limit}) => limit,
	policies: ({name, vhost, operator}) => `${word(name)} in ${word(vhost || '/')}${operator ? ' (operator)' : ''}`,
	quotas: ({prefix}) => nameOrAll(prefix),
	sampling: ({service}) => nameOrAll(service),
	service_accounts: ({service}) => service,
	services: ({area, name}) => inArea(area, name.toLowerCase()),
	webhooks: ({queue, group}) => word(queue) + (group ? ` group ${group}` : ''),
};

/** @typedef {Map<string, string[]>} Managers The names of the sets that manage an item, by its name. */

// A request for sets reads a whole list, and a node serves only two at a time. So the marks of a page share one
// request for each list, and send them one after the other.
const newVisit = () => ({
	path: location.pathname,
	leaving: new AbortController(),
	lists: /** @type {Map<string, Promise<Managers>>} */ (new Map()),
});
let visit = newVisit();

addEventListener('popstate', () => {
	if (visit.path === location.pathname) return;
	visit.leaving.abort();
	visit = newVisit();
});

/**
 * loadManagers finds none if the request fails, because a page works without its marks.
 * @type {(list: string, signal: AbortSignal) => Promise<Managers>}
 */
async function loadManagers(list, signal) {
	const response = await getQuietly('/v1/sets?list=' + list, signal);

	const managers = new Map();
	for (const set of /** @type {ManifestSet[]} */ (response?.sets ?? [])) {
		for (const {name, state} of set.items) {
			if (state === 'listed') managers.set(name, [...managers.get(name) ?? [], set.name]);
		}
	}
	return managers;
}

/** @param {string} list */
function managersOf(list) {
	const {lists, leaving} = visit;
	const request = lists.get(list) ?? Promise.all(lists.values()).then(() => loadManagers(list, leaving.signal));
	lists.set(list, request);
	return request;
}

/**
 * Managed links to the sets that manage an item, if any do. list is that of a manifest, and item has the fields that
 * identify it. With explain, the consequence stands beside the mark; otherwise it is a tooltip.
 * @param {{list: string, item: {name?: string}, explain?: boolean}} props
 */
export function Managed({list, item, explain}) {
	const name = itemNames[list]?.(item) ?? item.name ?? '';
	const [loaded, setLoaded] = useState(/** @type {{list: string, managers: Managers} | null} */ (null));
	useEffect(() => {
		let gone = false;
		managersOf(list).then((managers) => gone || setLoaded({list, managers}));
		return () => { gone = true; };
	}, [list, location.pathname]);

	const sets = loaded?.list === list && loaded.managers.get(name);
	if (!sets) return null;

	const consequence = t`The set's next apply undoes changes made by hand.`;
	const badges = sets.map((set) => html`<a class="badge" href=${setLink(set)} title=${consequence}>${t`managed by ${set}`}</a>`);
	return html`<span class="managed ${explain ? 'explained' : ''}" data-list=${list}>${badges}${explain && html`<span class="soft">${consequence}</span>`}</span>`;
}
