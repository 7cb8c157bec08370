// The parts that every page is made of.
import {createContext, html, useContext, useEffect, useErrorBoundary, useRef, useState} from '../lib/preact.js';
import {Conflict} from './edit.js';
import {useFieldError, usePlacement} from './field-errors.js';
import {problemOf, reportFailure, reportSuccess, useShownProblem} from './outcomes.js';
import {ago, moment, t} from './text.js';
import {useAction} from './server.js';

// Dot tells a state by colour and shape: live, good, warn, bad. label says it to those who don't see it.
export const Dot = ({is = 'good', label}) => html`<span class="dot ${is}" role="img" aria-label=${label ?? is}></span>`;
export const Badge = ({is = '', children}) => html`<span class="badge ${is}">${children}</span>`;
// Owner names the user whose permissions stored work needs, and says why the work is blocked.
export const Owner = ({of}) => html`${of.owner ?? '–'}${of.blocked && html` <${Badge} is="warn">${t`blocked`}<//> <span class="soft">${of.blocked}</span>`}`;
export const When = ({at}) => html`<time datetime=${at} title=${moment(at)}>${ago(at)}</time>`;

// Answer shows one of the four states of a useGet: waiting, failed, empty, there. Old data stays below an error.
export function Answer({of, empty, none, children}) {
	const {data, error} = of;
	if (!data && !error) return html`<div aria-busy="true" role="progressbar" aria-label=${t`loading`}><div class="wait"></div><div class="wait"></div>
		<p class="soft long">${t`Still loading. This data needs a leader, and the cluster may not have one.`}</p></div>`;

	const down = error?.status === 0 || error?.status >= 500; // then the foot of the page says so, and nothing moves
	return html`${error && !(data && down) && html`<${Problem} error=${error} retry=${of.reload} />`}
		${data && (none?.(data) ? html`<p class="empty">${empty}</p>` : children(data))}
		${data?.filtered && none && html`<p class="soft">${t`some items hidden by permissions`}</p>`}`;
}

// Problem shows what the server refused: at the Field that it names, or else here with the page that explains the code.
export function Problem({error, retry}) {
	const {ref, placed} = usePlacement(error);
	useShownProblem(error);
	if (placed) return html`<div ref=${ref} hidden></div>`;

	return html`<div ref=${ref} class="note bad" role="alert">
		${error.detail || error.title} ${error.code && html`<a href="/docs#code-${error.code}" target="_blank">${error.code}</a>`}
		${retry && html` <button class="bare" onClick=${retry}>${t`Retry`}</button>`}</div>`;
}

// Guard keeps a mistake in one page from taking the shell with it.
export function Guard({children}) {
	const [error, reset] = useErrorBoundary();
	return error ? html`<${Problem} error=${{detail: t`This page failed: ${error.message}`}} retry=${reset} />` : children;
}

// Table: columns are [head, cell(row), 'num'|'']; a row is opened by click or Enter when open is given. For lists that can be
// long there is List in list.js.
export const Table = ({columns, rows, open, selected, label}) => html`
	<div class="table" tabindex="0" role="group" aria-label=${label ?? t`table`}><table>
		<thead><tr>${columns.map(([head, , kind]) => html`<th class=${kind}>${head}</th>`)}</tr></thead>
		<tbody>${rows.map((row) => html`<${Row} columns=${columns} row=${row} open=${open} selected=${selected === row} />`)}</tbody>
	</table></div>`;

const Row = ({columns, row, open, selected}) => html`<tr tabindex=${open && 0} aria-selected=${open && selected ? 'true' : undefined}
	onClick=${open && (() => open(row))} onKeyDown=${open && ((e) => e.key === 'Enter' && e.target === e.currentTarget && open(row))}>
	${columns.map(([head, cell, kind]) => html`<td class=${kind} data-head=${head}>${cell(row)}</td>`)}</tr>`;

// useSeen keeps what a dialog began to show, so that nothing moves under the pointer and nobody confirms what they have not
// read. It gives [what is shown, whether something newer has come, the function that goes over to that].
export function useSeen(now, version) {
	const [seen, see] = useState({now, version});
	return [seen.now, seen.version !== version, () => see({now, version})];
}

// Dialog is the browser's own: it keeps the focus inside, gives it back, and closes by Escape, or by a click beside it as long
// as nothing was typed, and unless it stays because it shows something only once.
// kind is drawer (beside the page, for reading), box (a question) or palette.
export function Dialog({kind = 'drawer', label, stays, close, children}) {
	const ref = useRef(), typed = useRef(false);
	useEffect(() => { ref.current.showModal(); }, []);
	const closeOutside = (e) => {
		const box = ref.current.getBoundingClientRect(); // a click beside the dialog has it as target, as one on its edge
		const inside = e.clientX >= box.left && e.clientX <= box.right && e.clientY >= box.top && e.clientY <= box.bottom;
		if (e.target === ref.current && !inside && !typed.current && !stays) ref.current.close();
	};
	const noteTyping = () => { typed.current = kind !== 'palette'; };
	return html`<dialog ref=${ref} class=${kind} aria-label=${label} onClose=${close} onMouseDown=${closeOutside} onInput=${noteTyping}>${children}</dialog>`;
}

// ActionButton makes a change that needs no question. done is the sentence that confirms it.
export function ActionButton({action, done, disabled, children, ...button}) {
	const {busy, run} = useAction();
	return html`<button data-writes type="button" ...${button} disabled=${busy || disabled} onClick=${() => run(action, done)}>${children}</button>`;
}

// CopyButton copies a text. Browsers offer the clipboard only on HTTPS and localhost, so elsewhere there is no button.
export function CopyButton({text, children, ...button}) {
	const copy = () => navigator.clipboard.writeText(text).then(() => reportSuccess(t`Copied`), (error) => reportFailure(problemOf(error)));
	return navigator.clipboard && html`<button type="button" ...${button} onClick=${copy}>${children}</button>`;
}

// Confirm asks before something is done that can't be undone, and does it. children say exactly what will happen, and to what;
// a word to type belongs to what destroys much. done is the sentence that confirms it afterwards.
export function Confirm({title, action, verb, done = t`${verb}: done.`, word, danger, ready: may = true, close, children}) {
	const [typed, type] = useState(''), {busy, error, run} = useAction();
	const ready = !busy && may && (!word || typed === word);
	const submit = async (e) => {
		e.preventDefault();
		if (ready && await run(action, done)) close();
	};
	return html`<${Dialog} kind="box" label=${title} close=${close}><form onSubmit=${submit}>
		<h1>${title}</h1>${children}${error && html`<${Problem} error=${error} />`}
		${word && html`<label class="field"><span>${t`Type ${html`<code>${word}</code>`} to confirm`}</span>
			<input class="mono" value=${typed} autocomplete="off" spellcheck="false" autofocus onInput=${(e) => type(e.target.value)} /></label>`}
		<p class="row ends"><button type="button" onClick=${close}>${t`Cancel`}</button>
			<button data-writes class=${danger ? 'main danger' : 'main'} disabled=${!ready} autofocus=${!word}>${busy ? t`Working …` : verb}</button></p>
	</form><//>`;
}

// NameTaken tells the fields of a Form that its create-only request found the name in use.
const NameTaken = createContext(false);

// Form is a dialog with fields and one action. With creates, the action is a create-only request and one field is a NameField.
// With edit, which is that of useEdit, it shows a conflict and waits for the user's choice. done confirms the action afterwards.
export function Form({title, verb, done = t`${verb}: done.`, ready = true, danger, creates, edit, kind = 'box', submit, close, children}) {
	const {busy, error, run} = useAction();
	const taken = Boolean(creates) && ['already_exists', 'revision_mismatch'].includes(error?.code);
	const isOutdated = edit?.outdated && !busy; // what the action itself does is no conflict
	useShownProblem(taken && error);
	const send = async (e) => {
		e.preventDefault();
		if (await run(submit, done)) close();
	};
	return html`<${Dialog} kind=${kind} label=${title} close=${close}><form onSubmit=${send}><h1>${title}</h1>
		<${NameTaken.Provider} value=${taken}>${children}<//>
		${error && !taken && html`<${Problem} error=${error} />`}${isOutdated && html`<${Conflict} edit=${edit} />`}
		<p class="row ends"><button type="button" onClick=${close}>${t`Cancel`}</button>
			<button data-writes class=${danger ? 'main danger' : 'main'} disabled=${busy || !ready || isOutdated}>${verb}</button></p></form><//>`;
}

// Tabs are links: each has an address. tabs are [[name, href]].
export const Tabs = ({tabs, at, label}) => html`<div class="tabs" role="navigation" aria-label=${label}>
	${tabs.map(([name, href]) => html`<a href=${href} aria-current=${href === at ? 'page' : undefined}>${name}</a>`)}</div>`;

// Field is a labelled input. hint says what may be typed, error what was wrong with it.
// name lists what the server's errors call it, separated by spaces. invalid replaces their text if the API has another unit.
export function Field({hint, children, ...field}) {
	const {ref, shown} = useFieldError(field);
	return html`<label ref=${ref} class="field"><span>${field.label}</span>${children}
		${hint && html`<span class="soft">${hint}</span>`}${shown && html`<span class="bad" role="alert">${shown}</span>`}</label>`;
}

// NameField is the Field that identifies what a Form creates. It shows the text taken if that already exists.
export function NameField({name = 'name', label = t`Name`, hint, taken = t`This name is already in use.`, children}) {
	return html`<${Field} name=${name} label=${label} hint=${hint} error=${useContext(NameTaken) && taken}>${children}<//>`;
}
