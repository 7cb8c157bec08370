// Long work: the server does it as a task, and the foot of every page shows how far it is.
import {html} from '../lib/preact.js';
import {useLiveValue} from './live.js';
import {ActionButton} from './parts.js';
import {call} from './server.js';
import {Signal, useSignal} from './signal.js';
import {num, t} from './text.js';

const address = (id) => '/v1/system/tasks/' + encodeURIComponent(id);

// ownTasks are those that this tab waits for. The live stream has only the tasks of one node, and not every user may open it.
const ownTasks = new Map(), ownTasksChanged = new Signal();

// callLong is call for work that grows with what is there, such as the delete of a folder. It has all the time that it needs.
export async function callLong(method, path, body) {
	const begun = await call(method, path, body, {Prefer: 'respond-async'});
	if (!begun.task) return begun;

	try {
		return await resultOf(begun.task);
	} finally {
		ownTasks.delete(begun.task);
		ownTasksChanged.notify();
	}
}

async function resultOf(id) {
	for (let wait = 50; ; wait = Math.min(2 * wait, 1000)) {
		await new Promise((later) => setTimeout(later, wait));
		const task = await call('GET', address(id)).catch((error) => {
			if (error.status && error.status < 500) throw {...error, detail: t`The operation has begun, but its outcome is unknown: ${error.detail}`};
		});
		if (!task) continue; // no answer now says nothing about the task
		if (task.state === 'done') return task.result ?? {};
		if (task.state !== 'running') throw {status: 409, ...task.error};

		ownTasks.set(id, task);
		ownTasksChanged.notify();
	}
}

// Tasks are those that run, and that the user may see.
export function Tasks() {
	const streamed = (useLiveValue('tasks')?.tasks ?? []).filter((task) => task.state === 'running' && !ownTasks.has(task.id));
	useSignal(ownTasksChanged);
	return [...ownTasks.values(), ...streamed].map((task) => html`<${Task} key=${task.id} task=${task} />`);
}

// OwnTasks is for a dialog that waits for callLong. While it is open, the footer cannot be clicked.
export function OwnTasks() {
	useSignal(ownTasksChanged);
	return [...ownTasks.values()].map((task) => html`<p key=${task.id}><${Task} task=${task} /></p>`);
}

function Task({task: {id, summary, subject, done, total}}) {
	return html`<span class="task" title=${subject}>${summary}
		<progress aria-label=${summary} value=${total ? done / total : undefined}></progress>
		${total > 0 && html`<span class="num">${t`${num(done)} of ${num(total)}`}</span>`}
		<${ActionButton} class="bare" action=${() => call('DELETE', address(id))} done=${t`The task is stopping.`}>${t`Stop`}<//></span>`;
}
