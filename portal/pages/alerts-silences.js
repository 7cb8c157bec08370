// @ts-check
// Silences: list and delete.
import {html, useState} from '../lib/preact.js';
import {List} from '../ui/list.js';
import {Confirm, When} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {t} from '../ui/text.js';
import {SilenceForm, silencePath, silencesPath} from './alerts-silence-form.js';
import {refreshMs} from './hosts-parts.js';

/** @import {ListColumn} from './hosts-parts.js' */
/** @import {Silence} from './alerts-silence-form.js' */

/** @param {Silence} silence */
const stateOf = ({state}) => ({pending: t`not started`, active: t`in effect`, expired: t`expired`})[state];

/** @type {(name: keyof Silence, head: unknown) => ListColumn<Silence>} */
const column = (name, head) => ({name, head, value: (silence) => silence[name] ?? ''});

/** @param {{url: URL}} props */
export function Silences({url}) {
	const [silences, setSilences] = useState(/** @type {Silence[]} */ ([]));
	const [edited, edit] = useState(/** @type {{silence?: Silence} | null} */ (null));
	const current = silences.find((silence) => silence.name === edited?.silence?.name) ?? edited?.silence;

	const [dialog, setDialog] = useState(/** @type {unknown} */ (null));
	const confirmDelete = (/** @type {Silence} */ {name, state}) => setDialog(html`<${Confirm} danger title=${t`Delete the silence ${name}?`}
		verb=${t`Delete`} action=${() => call('DELETE', silencePath(name))} done=${t`The silence ${name} was deleted.`} close=${() => setDialog(null)}>
		<p>${state === 'active' ? t`It ends now, and what still fires is notified, unless another silence matches it.`
			: t`It is not in effect, so nothing is notified now.`}</p><//>`);

	/** @type {ListColumn<Silence>[]} */
	const columns = [
		column('name', t`Name`), {name: 'state', head: t`State`, value: stateOf},
		column('rule', t`Rule`), column('target', t`Watched item`), column('job', t`Job`),
		{...column('starts', t`Starts`), cell: (silence) => html`<${When} at=${silence.starts} />`},
		{...column('ends', t`Ends`), cell: (silence) => html`<${When} at=${silence.ends} />`},
		column('actor', t`Author`), column('comment', t`Comment`),
		{name: 'actions', head: html`<span class="hidden">${t`Actions`}</span>`,
			cell: (silence) => html`<span class="acts" data-writes>
				<button class="bare" onClick=${() => edit({silence})}>${t`Edit …`}</button>
				<button class="bare danger" onClick=${() => confirmDelete(silence)}>${t`Delete …`}</button></span>`},
	];

	return html`<p class="row"><span class="soft">${t`A silence withholds notifications. What still fires at its end is sent then.`}</span>
			<button data-writes class="push" onClick=${() => edit({})}>${t`New silence …`}</button></p>
		<${List} url=${url} whole path=${silencesPath} field="silences" every=${refreshMs} columns=${columns}
			loaded=${(/** @type {{silences: Silence[]}} */ list) => setSilences(list.silences)}
			idOf=${(/** @type {Silence} */ silence) => silence.name} empty=${t`No silences.`} />
		${edited && html`<${SilenceForm} silence=${current} close=${() => edit(null)} />`}${dialog}`;
}
