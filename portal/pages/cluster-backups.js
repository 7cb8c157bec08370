// Backups: those in the directory of the node that writes them, those at backup.url, and one for the browser.
import {html} from '../lib/preact.js';
import {download} from '../ui/download.js';
import {ActionButton, Table, When} from '../ui/parts.js';
import {useAllowed} from '../ui/rights.js';
import {useGet} from '../ui/server.js';
import {callLong} from '../ui/tasks.js';
import {bytes, num, t} from '../ui/text.js';
import {Uploads} from './cluster-recovery.js';

const refreshMs = 5000;

// useCurrent is useGet without the data from before a failure, which would pass for the present state of the backups.
function useCurrent(path) {
	const {data, error} = useGet(path, {every: refreshMs});
	return {data: error ? null : data, error};
}

export function Backups() {
	const status = useCurrent('/v1/system/backups/status'), own = useCurrent('/v1/system/backups');

	// Only the node that writes the scheduled backups knows their result.
	const writer = own.data?.writer ?? status.data?.node, isElsewhere = writer && writer !== own.data?.node;
	const other = useCurrent(isElsewhere && '/v1/system/backups?node=' + encodeURIComponent(writer));
	const scheduled = isElsewhere ? other.data : writer && own.data;

	// An earlier leader keeps its files. Nodes that share the directory list the same ones.
	const byName = new Map([own.data, scheduled].flatMap((list) => list?.files ?? []).map((file) => [file.name, file]));
	const files = [...byName.values()].sort((a, b) => a.name < b.name ? 1 : -1);

	const url = status.data?.url, hasDir = (scheduled ?? status.data)?.dir;
	const failure = scheduled?.error ? html`${t`The last backup failed:`} ${scheduled.error}`
		: !url && status.data?.error && html`${t`Error:`} ${status.data.error}`;
	const unknown = status.error ?? (!failure && (isElsewhere ? other.error : own.error));
	return html`<section class="backups"><h2>${t`Backups`}</h2>
		<p class="row"><span class="soft"><${Places} scheduled=${scheduled} status=${status.data} /></span>
			<${Buttons} writer=${hasDir && writer} url=${url} /></p>
		${unknown && html`<p class="note warn" role="status">${describeUnknown(unknown)}</p>`}
		${failure && html`<p class="note bad">${failure}</p>`}
		${status.data?.last_full && html`<p>${t`Last full backup:`} <${When} at=${status.data.last_full} /></p>`}
		${url && html`<${Uploads} status=${status.data} />`}
		${files.length > 0 && html`<${Files} all=${files} />`}</section>`;
}

function describeUnknown(error) {
	if (error.code === 'no_leader') return t`The state of the backups is unknown until the cluster has a leader.`;
	return html`${t`The state of the backups is unknown:`} ${error.detail}`;
}

function Places({scheduled, status}) {
	const isOff = scheduled && status && !scheduled.dir && !status.url;
	if (isOff) return t`Automatic backups are off: neither backup.url nor backup.dir is set.`;

	return html`${scheduled?.dir && t`Stored in ${html`<code>${scheduled.dir}</code>`} on ${scheduled.node}.`}
		${status?.url && html` ${t`Uploaded to ${html`<code>${status.url}</code>`}.`}`}
		${scheduled?.next && html` ${t`Next backup:`} <${When} at=${scheduled.next} />`}`;
}

// Buttons takes the node whose directory gets the backups, if there is one.
function Buttons({writer, url}) {
	const save = () => callLong('POST', '/v1/system/backups', {node: writer});
	const upload = () => callLong('POST', '/v1/system/backups/upload', {});
	if (!useAllowed('admin', 'system/backup')) return null;

	return html`<span class="row push">
		${writer && html`<${ActionButton} action=${save} done=${(file) => t`The backup ${file.name} was written on ${writer}.`}>${t`Back up now`}<//>`}
		${url && html`<${ActionButton} action=${upload} done=${t`The backup was uploaded.`}>${writer ? t`Upload a backup now` : t`Back up now`}<//>`}
		<${ActionButton} action=${() => download('/v1/system/backup')} done=${t`The download has started.`}>${t`Download a backup`}<//></span>`;
}

const omissions = (m) => [m.left_out, m.left_out_packages, m.left_out_other].flatMap((names) => names ?? []).join(', ');

// The manifest of a file that cannot be read has only zeros.
const hasManifest = (file) => Boolean(file.manifest.node_id);

const Files = ({all}) => html`<${Table} label=${t`Backups`} rows=${all} columns=${[
	[t`File`, (f) => html`<span class="mono">${f.name}</span>${f.error && html`<div class="bad">${f.error}</div>`}
		${omissions(f.manifest) && html`<div class="bad">${t`Incomplete. It lacks:`} ${omissions(f.manifest)}</div>`}`],
	[t`Created`, (f) => hasManifest(f) ? html`<${When} at=${f.manifest.taken} />` : '–'],
	[t`Size`, (f) => bytes(f.bytes), 'num'],
	[t`Store revision`, (f) => hasManifest(f) ? num(f.manifest.revision) : '–', 'num'],
	[t`Node`, (f) => f.manifest.node_id]]} />`;
