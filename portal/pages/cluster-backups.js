// Backups: those in the folder of a node, and one for the browser.
import {html} from '../lib/preact.js';
import {Answer, Problem, Table, When} from '../ui/parts.js';
import {useAction, useGet} from '../ui/server.js';
import {callLong} from '../ui/tasks.js';
import {bytes, num, t} from '../ui/text.js';
import {Uploads} from './cluster-recovery.js';

export function Backups() {
	const backups = useGet('/v1/system/backups', {of: 'tasks'}), {busy, error, run} = useAction();
	const status = useGet('/v1/system/backups/status', {of: 'tasks', every: 5000}).data, url = status?.url;
	const save = () => run(() => callLong('POST', '/v1/system/backups', {})).then(backups.reload);
	return html`<section><h2>${t`Backups`}</h2><${Answer} of=${backups}>${(d) => html`
		<p class="row"><span class="soft">${d.dir ? t`Stored in ${html`<code>${d.dir}</code>`} on ${d.node}.` : status && !url && t`Automatic backups are off: neither backup.url nor backup.dir is set.`}
				${url && html` ${t`Uploaded to ${html`<code>${url}</code>`}.`}`}
				${d.next && html` ${t`Next backup:`} <${When} at=${d.next} />.`}</span>
			${(d.dir || url) && html`<button data-writes class="push" disabled=${busy} onClick=${save}>${busy ? t`Working …` : t`Back up now`}</button>`}
			<a data-writes class=${d.dir || url ? '' : 'push'} href="/v1/system/backup" download="nekoq.nqb">${t`Download a backup`}</a></p>
		${d.error && html`<p class="note bad">${t`The last backup failed:`} ${d.error}</p>`}${error && html`<${Problem} error=${error} />`}
		${url && html`<${Uploads} status=${status} />`}
		${d.files.length > 0 && html`<${Files} all=${d.files} />`}`}<//></section>`;
}

const omissions = (m) => [m.left_out, m.left_out_packages, m.left_out_other].flatMap((names) => names ?? []).join(', ');

const Files = ({all}) => html`<${Table} label=${t`Backups`} rows=${all} columns=${[
	[t`File`, (f) => html`<span class="mono">${f.name}</span>${f.error && html`<div class="bad">${f.error}</div>`}
		${omissions(f.manifest) && html`<div class="bad">${t`Incomplete. It lacks:`} ${omissions(f.manifest)}</div>`}`],
	[t`Created`, (f) => f.manifest.taken && html`<${When} at=${f.manifest.taken} />`],
	[t`Size`, (f) => bytes(f.bytes), 'num'], [t`Store revision`, (f) => num(f.manifest.revision), 'num'], [t`Node`, (f) => f.manifest.node_id]]} />`;
