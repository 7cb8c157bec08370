// @ts-check
// The dialog in which a user reviews a change before making it.
import {html} from '../lib/preact.js';
import {Sides} from './diff.js';
import {Badge, Dialog, Problem, useSeen} from './parts.js';
import {useAction} from './server.js';
import {t} from './text.js';
import {Opaque} from './values.js';

/**
 * Review shows a change and makes it when the user confirms. A newer version must be reviewed first.
 * @template {{revision?: unknown}} Subject
 * @param {object} props
 * @param {unknown} props.title
 * @param {unknown} [props.about]
 * @param {{from: string | Opaque, to: string | Opaque, left: unknown, right: unknown}} props.sides
 * @param {Subject} [props.of] What is being changed.
 * @param {unknown} [props.choice] What the user has chosen in the dialog. The sides follow it without a warning.
 * @param {unknown} props.verb
 * @param {unknown} [props.done] The sentence that confirms the change.
 * @param {(of: Subject) => Promise<unknown>} props.action Receives the subject as it was when the sides were shown.
 * @param {() => void} props.close
 * @param {boolean} [props.blocked]
 * @param {unknown} [props.children]
 */
export function Review({title, about, sides, of, choice, verb, done = t`${verb}: done.`, action, close, blocked, children}) {
	const identify = (/** @type {string | Opaque} */ side) => side instanceof Opaque ? side.identity : side;
	const version = [of?.revision, identify(sides.from), identify(sides.to)].join('\n'), [seen, hasNewer, look] = useSeen({sides, of, choice}, version);
	if (seen.choice !== choice) look();

	const {busy, error, run, clear} = useAction(), isOld = hasNewer && !busy; // what the action itself does is no news
	const submit = async (/** @type {Event} */ e) => {
		e.preventDefault();
		if (isOld) { clear(); look(); } else if (await run(() => action(seen.of), done)) close();
	};
	return html`<${Dialog} kind="wide" label=${title} close=${close}><form onSubmit=${submit}>
		<h1>${title}</h1>${about && html`<p class="soft">${about}</p>`}
		<${Sides} ...${seen.sides} />${children}${error && html`<${Problem} error=${error} />`}
		<p class="row ends">${isOld && html`<span role="status"><${Badge} is="warn">${t`Changed by another user just now`}<//></span>`}
			<button type="button" onClick=${close}>${t`Cancel`}</button>
			${isOld ? html`<button key="look" class="main">${t`Review the latest version`}</button>`
				: html`<button data-writes key="do" class="main" disabled=${busy || blocked} autofocus>${busy ? t`Working …` : verb}</button>`}</p></form><//>`;
}
