// Long work: the server does it as a task, and the foot of every page shows how far it is.
import {html} from '../lib/preact.js';
import {useLiveValue} from './live.js';
import {ActionButton} from './parts.js';
import {call} from './server.js';
import {num, t} from './text.js';

const address = (id) => '/v1/system/tasks/' + encodeURIComponent(id);

// callLong is call for work that grows with what is there, such as the delete of a folder. It has all the time that it needs.
export async function callLong(method, path, body) {
	const begun = await call(method, path, body, {Prefer: 'respond-async'});
	for (let wait = 50; begun.task; wait = Math.min(2 * wait, 1000)) {
		await new Promise((later) => setTimeout(later, wait));
		const task = await call('GET', address(begun.task)).catch((error) => {
			if (error.status && error.status < 500) throw error;
			return {state: 'running'}; // no answer now says nothing about the task
		});
		if (task.state === 'done') return task.result ?? {};
		if (task.state !== 'running') throw {status: 409, ...task.error};
	}
	return begun;
}

// Tasks are those that run, whoever began them.
export function Tasks() {
	const running = (useLiveValue('tasks')?.tasks ?? []).filter((task) => task.state === 'running');
	return running.map((task) => html`<${Task} key=${task.id} task=${task} />`);
}

function Task({task: {id, summary, subject, done, total}}) {
	return html`<span class="task" title=${subject}>${summary}
		<progress aria-label=${summary} value=${total ? done / total : undefined}></progress>
		${total > 0 && html`<span class="num">${t`${num(done)} of ${num(total)}`}</span>`}
		<${ActionButton} class="bare" action=${() => call('DELETE', address(id))} done=${t`The task is stopping.`}>${t`Stop`}<//></span>`;
}
