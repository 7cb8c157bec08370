// What the pages of the configuration share: addresses of items, and their words.
import {useMay} from '../ui/login.js';
import {useGet} from '../ui/server.js';
import {moment, num, t} from '../ui/text.js';

export const api = '/v1/warehouse/config';
const part = encodeURIComponent;

// An item is named by {area, group, key}.
export const itemPath = ({area, group, key}) => `${api}/items/${part(area)}/${part(group)}/${part(key)}`;
export const itemLink = ({area, group, key}) => `/portal/config/${part(group)}/${part(key)}?area=${part(area)}`;
export const groupLink = (group, area) => `/portal/config/${part(group)}?area=${part(area)}`;
export const nameOf = ({area, group, key}) => `${area}/${group}/${key}`;

// useAreas gives the areas that the user may list. A select of more than a thousand would help nobody.
export const useAreas = () => useGet(useMay('reads', 'area') ? '/v1/warehouse/areas?limit=1000' : '', {of: 'areas'}).data?.areas ?? [];

// whoGets says a rule in words.
export function whoGets(rule) {
	const parts = [];
	if (rule.percent) parts.push(t`${num(rule.percent)}% of clients`);
	if (rule.ips?.length) parts.push(t`addresses ${rule.ips.join(', ')}`);
	for (const [name, values] of Object.entries(rule.labels ?? {})) parts.push(t`${name} is ${values.join(t` or `)}`);
	return parts.join(t` and `);
}

// contentName says what the server calls release, draft, scheduled, gray:NAME, or by a number. nothing stands for a deleted value.
export function contentName(which, item) {
	if (which === 'release') return t`Release ${item.release?.number}, live`;
	if (which === 'nothing') return t`None`;
	if (which === 'draft') return t`Draft`;
	if (which === 'scheduled') return t`Scheduled for ${moment(item.scheduled?.at)}`;
	if (which.startsWith('gray:')) return t`Canary release ${which.slice(5)}`;
	return t`Release ${which}`;
}

// keysOf puts the keys that clients get and those that they don't into one list.
export const keysOf = ({values = [], unseen = []}) => [...values, ...unseen].sort((a, b) => a.key < b.key ? -1 : 1);

// inheritedOf gives the item whose value counts where an item says nothing.
export const inheritedOf = (levels, at) => levels.find((l) => l.which && !(l.area === at.area && l.group === at.group));

// oneLine is a content as a table shows it.
const oneLine = (text) => text.trim().replace(/\s+/g, ' ').slice(0, 200);

// Clients never receive keys that begin with _. They do receive secrets, whose content the server leaves out here.
export function previewOf({key, secret, content = '', cut}) {
	if (key.startsWith('_')) return t`hidden from clients`;
	if (secret) return t`(secret)`;
	return oneLine(content) || (cut ? '…' : t`empty`);
}
