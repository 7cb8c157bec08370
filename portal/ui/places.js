// The pages. A page is a module with a default component, loaded when it is first opened, and its Chinese texts in
// texts/zh/NAME.json. changes are the kinds of things, as rules have them, that one can change there. See README.md.
import {t} from './text.js';

export const places = [
	{path: '', file: 'overview', key: 'o', name: () => t`Overview`, load: () => import('../pages/overview.js')},
	{path: 'keys', changes: 'key lock election lease', file: 'keys', key: 'k', name: () => t`Key-value store`, load: () => import('../pages/keys.js')},
	{path: 'config', changes: 'config area', file: 'config', key: 'c', name: () => t`Configuration`, load: () => import('../pages/config.js')},
	{path: 'services', changes: 'service', file: 'services', key: 's', name: () => t`Services`, load: () => import('../pages/services.js')},
	{path: 'messages', changes: 'topic queue vhost system', file: 'messages', key: 'q', name: () => t`Messages`, load: () => import('../pages/messages.js')},
	{path: 'pipelines', changes: 'pipeline', file: 'pipelines', key: 'p', name: () => t`Pipelines`, load: () => import('../pages/pipelines.js')},
	{path: 'jobs', changes: 'job', file: 'jobs', key: 'j', name: () => t`Jobs`, load: () => import('../pages/jobs.js')},
	{path: 'hosts', changes: 'host command app', file: 'hosts', key: 'h', name: () => t`Hosts`, load: () => import('../pages/hosts.js')},
	{path: 'traces', changes: 'telemetry', file: 'traces', key: 't', name: () => t`Traces and logs`, load: () => import('../pages/traces.js')},
	{path: 'alerts', changes: 'alert', file: 'alerts', key: 'l', name: () => t`Alerts`, load: () => import('../pages/alerts.js')},
	{path: 'ids', changes: 'id', file: 'ids', key: 'i', name: () => t`IDs`, load: () => import('../pages/ids.js')},
	{path: 'sets', changes: 'key config area service topic queue vhost pipeline job app telemetry alert id auth system', file: 'sets', key: 'f',
		name: () => t`Manifest sets`, load: () => import('../pages/sets.js')},
	{path: 'access', changes: 'auth', file: 'access', key: 'a', name: () => t`Access control`, load: () => import('../pages/access.js')},
	{path: 'cluster', changes: 'system', file: 'cluster', key: 'm', name: () => t`Cluster`, load: () => import('../pages/cluster.js')},
];
