// @ts-check
// Silences: list, create and delete.
import {html, useState} from '../lib/preact.js';
import {List} from '../ui/list.js';
import {Confirm, Field, Form, NameField, When} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {t} from '../ui/text.js';
import {api} from './alerts-rules.js';
import {refreshMs, useFields} from './hosts-parts.js';

/** @import {ListColumn} from './hosts-parts.js' */
/**
 * @typedef {{name: string, state: 'pending' | 'active' | 'expired', rule?: string, target?: string, job?: string,
 *   starts: string, ends: string, comment?: string, actor?: string}} Silence
 */

const path = `${api}/silences`;
/** @param {Silence} silence */
const stateOf = ({state}) => ({pending: t`not started`, active: t`in effect`, expired: t`expired`})[state];

/** @type {(name: keyof Silence, head: unknown) => ListColumn<Silence>} */
const column = (name, head) => ({name, head, value: (silence) => silence[name] ?? ''});

/** @param {{url: URL}} props */
export function Silences({url}) {
	const [dialog, setDialog] = useState(/** @type {unknown} */ (null)), [changes, setChanges] = useState(0);
	const close = () => setDialog(null), changed = () => setChanges((n) => n + 1);
	const create = () => setDialog(html`<${SilenceForm} saved=${changed} close=${close} />`);
	const confirmDelete = (/** @type {Silence} */ {name}) => setDialog(html`<${Confirm} danger title=${t`Delete the silence ${name}?`}
		verb=${t`Delete`} action=${() => call('DELETE', `${path}/${encodeURIComponent(name)}`).then(changed)} close=${close} />`);

	/** @type {ListColumn<Silence>[]} */
	const columns = [
		column('name', t`Name`), {name: 'state', head: t`State`, value: stateOf},
		column('rule', t`Rule`), column('target', t`Watched item`), column('job', t`Job`),
		{...column('starts', t`Starts`), cell: (silence) => html`<${When} at=${silence.starts} />`},
		{...column('ends', t`Ends`), cell: (silence) => html`<${When} at=${silence.ends} />`},
		column('actor', t`Author`), column('comment', t`Comment`),
		{name: 'actions', head: html`<span class="hidden">${t`Actions`}</span>`,
			cell: (silence) => html`<button data-writes class="bare danger" onClick=${() => confirmDelete(silence)}>${t`Delete …`}</button>`},
	];

	return html`<p class="row"><span class="soft">${t`A silence withholds notifications. What still fires at its end is sent then.`}</span>
			<button data-writes class="push" onClick=${create}>${t`New silence …`}</button></p>
		<${List} key=${changes} url=${url} whole path=${path} field="silences" every=${refreshMs} columns=${columns}
			idOf=${(/** @type {Silence} */ silence) => silence.name} empty=${t`No silences.`} />
		${dialog}`;
}

/** @param {{preset?: Partial<Silence>, saved: () => void, close: () => void}} props */
export function SilenceForm({preset, saved, close}) {
	const {fields, input} = useFields({name: '', rule: '', target: '', job: '', starts: '', for: '2h', comment: '', ...preset});
	const hint = t`A final * matches any ending.`;

	const submit = async () => {
		await call('PUT', `${path}/${encodeURIComponent(fields.name.trim())}?new=true`, {
			rule: fields.rule.trim(), target: fields.target.trim(), job: fields.job.trim(), comment: fields.comment,
			starts: fields.starts ? new Date(fields.starts).toISOString() : undefined, for: fields.for.trim(),
		});
		saved();
	};

	return html`<${Form} kind="drawer" title=${t`New silence`} creates verb=${t`Save`} submit=${submit} close=${close}><div class="fields">
		<${NameField}><input class="mono" required ...${input('name')} /><//>
		<${Field} name="rule" label=${t`Rule`} hint=${hint}><input class="mono" ...${input('rule')} /><//>
		<${Field} name="target" label=${t`Watched item`} hint=${hint}><input class="mono" ...${input('target')} /><//>
		<${Field} name="job" label=${t`Job`} hint=${hint}><input class="mono" ...${input('job')} /><//>
		<${Field} name="starts" label=${t`Starts`} hint=${t`Leave empty to start now.`}><input type="datetime-local" ...${input('starts')} /><//>
		<${Field} name="for" label=${t`Length of the silence`}><input class="mono" required ...${input('for')} /><//></div>
		<${Field} name="comment" label=${t`Comment`}><input ...${input('comment')} /><//><//>`;
}
