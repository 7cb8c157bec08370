// @ts-check
// The drafts that wait, each with its author and its differences. The page does not follow changes, so that what is published is what was read.
import {html, useState} from '../lib/preact.js';
import {escapeControls} from '../ui/diff.js';
import {useSelf} from '../ui/login.js';
import {Answer, Badge, Confirm, When} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {t} from '../ui/text.js';
import {api, itemLink, itemPath, nameOf} from './config-data.js';
import {DeletionEffects, HoldsSchedule, StayBehind, losesSchedule} from './config-effects.js';
import {useForce} from './config-force.js';
import {NotLoaded, useItem} from './config-stored.js';

/**
 * @typedef {object} Waiting
 * @property {string} area
 * @property {string} group
 * @property {string} key
 * @property {number} revision
 * @property {string} author
 * @property {{time: string, comment?: string}} changed
 * @property {string} diff
 * @property {string} [review]
 * @property {string} [warning]
 * @property {boolean} [deletion]
 * @property {boolean} [secret]
 */
/** @typedef {{drafts: Waiting[], next_page_token?: string}} Page */

export default function Drafts() {
	const [token, turn] = useState(''), waiting = useGet(`${api}/drafts?page_token=${encodeURIComponent(token)}`, {once: true});
	const next = /** @type {Page?} */ (waiting.data)?.next_page_token;
	return html`<p class="row"><button onClick=${() => token ? turn('') : waiting.reload()}>${t`Refresh`}</button>
			${next && html`<button onClick=${() => turn(next)}>${t`Next page`}</button>`}</p>
		<${Answer} of=${waiting} none=${(/** @type {Page} */ d) => !d.drafts.length} empty=${t`No drafts are waiting.`}>
			${(/** @type {Page} */ d) => d.drafts.map((draft) => html`<${Draft} key=${nameOf(draft)} draft=${draft} reload=${waiting.reload} />`)}<//>`;
}

/** @param {{draft: Waiting, reload: () => void}} props */
function Draft({draft, reload}) {
	const [asked, ask] = useState(/** @type {Waiting?} */ (null));
	const user = /** @type {{user?: string}?} */ (useSelf())?.user, isOwn = draft.review && draft.author === user;
	const when = html`<${When} at=${draft.changed.time} />`;
	return html`<section><div class="row"><h2><a class="mono" href=${itemLink(draft)}>${nameOf(draft)}</a></h2>
			${draft.secret && html`<${Badge}>${t`(secret)`}<//>`}
			${isOwn ? html`<span class="push soft">${t`Another user must publish your change.`}</span>`
				: html`<button data-writes class="push" onClick=${() => ask(draft)}>${draft.deletion ? t`Delete …` : t`Publish …`}</button>`}</div>
		<p class="soft">${draft.deletion ? t`Deletion drafted by ${draft.author}, ${when}` : t`Draft by ${draft.author}, ${when}`}${draft.changed.comment && `: “${draft.changed.comment}”`}</p>
		${draft.warning && html`<div class="note warn">${draft.warning}</div>`}
		<${Differences} text=${draft.diff} />
		${asked && html`<${CarryOut} draft=${asked} reload=${reload} close=${() => ask(null)} />`}</section>`;
}

/**
 * CarryOut publishes or deletes at the revision that was shown.
 * @param {{draft: Waiting, reload: () => void, close: () => void}} props
 */
function CarryOut({draft, reload, close}) {
	const found = useItem(draft), item = found.data?.item;
	const forcing = useForce(draft.deletion ? losesSchedule(item) : Boolean(draft.warning));
	const title = draft.deletion ? t`Delete this item in ${draft.area}?` : t`Publish this change?`;
	if (!found.data) return html`<${NotLoaded} title=${title} of=${found} close=${close} />`;

	const send = (/** @type {boolean} */ force) => draft.deletion
		? call('DELETE', `${itemPath(draft)}?if_revision=${draft.revision}&force=${force}`)
		: call('POST', `${itemPath(draft)}/publish?if_revision=${draft.revision}`, {force});
	const action = () => forcing.attempt(send).finally(reload).catch((error) => {
		if (error.code !== 'revision_mismatch') throw error;
		throw {...error, detail: t`Nothing was published, because another user has just changed this item.`};
	});
	return html`<${Confirm} danger=${draft.deletion} title=${title} verb=${draft.deletion ? t`Delete` : t`Publish`}
		done=${draft.deletion ? t`${nameOf(draft)} was deleted.` : t`${nameOf(draft)} was published.`} action=${action} ready=${!forcing.blocked} close=${close}>
		<p class="mono">${nameOf(draft)}</p><${Differences} text=${draft.diff} />
		${draft.deletion ? item && html`<${DeletionEffects} item=${item} />` : html`<${StayBehind} gray=${item?.gray} /><${HoldsSchedule} item=${item} />`}
		${draft.warning && html`<div class="note warn">${draft.warning}</div>`}${forcing.option}<//>`;
}

/** @type {Record<string, string>} */
const lineClasses = {'+': 'add', '-': 'del'};

/**
 * Differences shows a unified diff of the server.
 * @param {{text: string}} props
 */
const Differences = ({text}) => !text ? html`<p class="empty">${t`No differences.`}</p>`
	: html`<div class="diff" tabindex="0" role="group" aria-label=${t`changes`}>
		${escapeControls(text).trimEnd().split('\n').map((line) => html`<div class=${lineClasses[line[0]]}>${line}</div>`)}</div>`;
