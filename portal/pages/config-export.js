// @ts-check
// Downloads an archive, after it has said what that lacks.
import {html} from '../lib/preact.js';
import {download} from '../ui/download.js';
import {Confirm} from '../ui/parts.js';
import {t} from '../ui/text.js';
import {api} from './config-data.js';

/** @param {{group?: string, close: () => void}} props */
export default function Export({group, close}) {
	const path = group ? `${api}/export?group=${encodeURIComponent(group)}` : `${api}/export`;
	return html`<${Confirm} title=${t`Export configuration`} verb=${t`Download`} done=${t`The download has started.`}
		action=${() => download(path)} close=${close}>
		<p>${group ? t`The zip file has the published items of ${group} in all areas.` : t`The zip file has the published items of all groups and areas.`}</p>
		<p>${t`It has no secrets, drafts, scheduled releases, canary releases or history.`}</p><//>`;
}
