// @ts-check
// Creates and edits a silence.
import {html} from '../lib/preact.js';
import {useEdit} from '../ui/edit.js';
import {Field, Form, NameField} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {moment, t} from '../ui/text.js';
import {isSame} from '../ui/values.js';
import {inputOf, submittedText} from './alerts-fields.js';
import {api} from './alerts-rules.js';

/**
 * @typedef {{name: string, state: 'pending' | 'active' | 'expired', rule?: string, target?: string, job?: string,
 *   starts: string, ends: string, comment?: string, actor?: string}} Silence
 */

export const silencesPath = `${api}/silences`;
/** @param {string} name */
export const silencePath = (name) => `${silencesPath}/${encodeURIComponent(name)}`;

/**
 * silenceName suggests a free name of at most 63 characters. It begins with the rule's, since permissions go by prefix.
 * @param {string} rule
 */
export const silenceName = (rule) => `${rule.slice(0, 56)}-${Math.random().toString(36).slice(2, 8)}`;

/**
 * A silence has no revision, so its settings stand for one.
 * @param {Silence} silence
 */
const settingsOf = ({rule = '', target = '', job = '', starts, ends, comment = ''}) => ({rule, target, job, starts, ends, comment});

/**
 * requireUnchanged throws if a silence was changed or deleted after the page last read it.
 * @param {string} name
 * @param {unknown} settings
 */
async function requireUnchanged(name, settings) {
	const {silences} = /** @type {{silences: Silence[]}} */ (await call('GET', silencesPath));
	const stored = silences.find((silence) => silence.name === name);
	if (!stored || !isSame(settingsOf(stored), settings)) throw new Error(`${t`Somebody has changed or deleted this silence, so it was not saved.`}`);
}

/** @param {{silence?: Silence, preset?: Partial<Silence>, close: () => void, children?: unknown}} props */
export function SilenceForm({silence, preset, close, children}) {
	const settings = silence && settingsOf(silence);
	const blank = {name: '', rule: '', target: '', job: '', starts: '', for: '2h', comment: '', ...preset};
	const edit = useEdit({value: /** @type {Record<string, string>} */ (settings ?? blank), revision: settings});
	const input = (/** @type {string} */ field) => inputOf(edit, field);
	const name = silence?.name ?? edit.value.name.trim();

	const submit = async () => {
		if (silence) await requireUnchanged(name, edit.revision);

		const fields = ['rule', 'target', 'job', 'comment', 'starts', silence ? 'ends' : 'for'];
		const request = Object.fromEntries(fields.map((field) => [field, submittedText(edit, field)]));
		return call('PUT', silencePath(name) + (silence ? '' : '?new=true'), request);
	};
	const done = (/** @type {Silence} */ saved) => t`The silence ${name} lasts from ${moment(saved.starts)} to ${moment(saved.ends)}.`;

	const hint = t`A final * matches any ending.`;
	return html`<${Form} kind="drawer" title=${silence ? t`Edit the silence ${name}` : t`New silence`} creates=${!silence} edit=${edit} verb=${t`Save`}
			submit=${submit} done=${done} close=${close}>${children}<div class="fields">
		${!silence && html`<${NameField}><input class="mono" required ...${input('name')} /><//>`}
		<${Field} name="rule" label=${t`Rule`} hint=${hint}><input class="mono" ...${input('rule')} /><//>
		<${Field} name="target" label=${t`Watched item`} hint=${hint}><input class="mono" ...${input('target')} /><//>
		<${Field} name="job" label=${t`Job`} hint=${hint}><input class="mono" ...${input('job')} /><//>
		<${Field} name="starts" label=${t`Starts`} hint=${t`Leave empty to start now.`}><${TimeInput} edit=${edit} name="starts" /><//>
		${silence ? html`<${Field} name="ends" label=${t`Ends`}><${TimeInput} edit=${edit} name="ends" required /><//>`
			: html`<${Field} name="for ends" label=${t`Length of the silence`}><input class="mono" required ...${input('for')} /><//>`}</div>
		<${Field} name="comment" label=${t`Comment`}><input ...${input('comment')} /><//><//>`;
}

/**
 * TimeInput shows a time in the browser's zone. Until the user changes it, the edit keeps the exact one.
 * @param {{edit: import('./alerts-fields.js').Edit, name: string, required?: boolean}} props
 */
function TimeInput({edit, name, required}) {
	const change = (/** @type {{target: HTMLInputElement}} */ {target: {value}}) => edit.set({[name]: value && new Date(value).toISOString()});

	const time = new Date(edit.value[name]);
	const local = edit.value[name] && new Date(time.getTime() - time.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);

	// The input keeps its own text, because a time that is half typed has no value.
	return html`<input key=${edit.key} type="datetime-local" max="9999-12-31T23:59" required=${required} defaultValue=${local} onInput=${change} />`;
}
