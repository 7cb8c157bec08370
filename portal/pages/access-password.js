// @ts-check
// A new password is typed twice, because nobody sees a typing mistake in it, and root's can lock everybody out.
import {html, useState} from '../lib/preact.js';
import {BlockSubmit} from '../ui/parsed.js';
import {Field} from '../ui/parts.js';
import {t} from '../ui/text.js';

/** @typedef {Event & {target: HTMLInputElement}} InputEvent */

/** @param {{name: string, label: unknown, hint: unknown, value: string, set: (password: string) => void}} props */
export function NewPassword({value, set, ...field}) {
	const [repeated, setRepeated] = useState('');
	const isMistyped = !value.startsWith(repeated);

	return html`<${Field} ...${field}>
			<input type="password" autocomplete="new-password" value=${value} onInput=${(/** @type {InputEvent} */ e) => set(e.target.value)} /><//>
		<${Field} label=${t`Repeat the password`} error=${isMistyped && t`The passwords differ.`}
			hint=${!isMistyped && value !== repeated && t`Type the whole password again to continue.`}>
			<input type="password" autocomplete="new-password" value=${repeated} onInput=${(/** @type {InputEvent} */ e) => setRepeated(e.target.value)} />
			${value !== repeated && html`<${BlockSubmit} />`}<//>`;
}
