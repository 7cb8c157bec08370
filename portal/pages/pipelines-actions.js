// @ts-check
// The actions on one pipeline, and the results of check, verify, schema and delete.
import {html, useEffect, useRef, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {Confirm, Dialog, Form, Problem, Table} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {callLong} from '../ui/tasks.js';
import {num, t} from '../ui/text.js';
import {setUnsaved} from '../ui/unsaved.js';
import {base, editIdOf, pipelinePath} from './pipelines-parts.js';

/** @import {TableColumn} from './hosts-parts.js' */
/** @import {Pipeline} from './pipelines-parts.js' */
/** @typedef {{runtime: string, problems: {field: string, message: string, fix?: string}[] | null}} Checked */
/** @typedef {{key: string, kind: string}} Difference */
/** @typedef {{expected: number, found: number, differences: Difference[] | null, more?: boolean}} Verified */

/** @param {{pipeline: Pipeline}} props */
export function Actions({pipeline: {name, desired, spec}}) {
	const [dialog, setDialog] = useState(/** @type {unknown} */ (null));
	const close = () => setDialog(null);
	const path = pipelinePath(name);

	/** @type {(operation: string, props: {title: unknown, verb: unknown, done: unknown, danger?: boolean, word?: string}, text: unknown) => () => void} */
	const confirm = (operation, props, text) => () => setDialog(html`
		<${Confirm} ...${props} action=${() => call('POST', `${path}/${operation}`, {})} close=${close}><p>${text}</p><//>`);
	const resumes = t`The pipeline continues at its committed position.`;
	const start = confirm('start', {title: t`Start ${name}?`, verb: t`Start`, done: t`${name} is starting.`}, resumes);
	const restart = confirm('restart', {title: t`Restart ${name}?`, verb: t`Restart`, done: t`${name} is restarting.`}, resumes);
	const stop = confirm('stop', {title: t`Stop ${name}?`, verb: t`Stop`, done: t`${name} was stopped.`},
		t`The pipeline keeps its position. A PostgreSQL source retains its log until the pipeline is started or deleted.`);
	const reset = confirm('reset', {title: t`Reset ${name}?`, verb: t`Reset`, done: t`${name} was reset.`, danger: true, word: name},
		t`The pipeline forgets its position and counts, and starts over. The sink may receive records again, and changes that were not read yet may be skipped.`);

	const check = () => setDialog(html`<${Report} title=${t`Check of ${name}`} load=${() => call('POST', `${path}/check`, {})} View=${Problems} close=${close} />`);
	const verify = () => setDialog(html`<${Report} title=${t`Verification of ${name}`} verb=${t`Compare`} load=${() => callLong('POST', `${path}/verify`, {})}
		View=${Differences} close=${close}><p>${t`A runtime reads the whole source and the whole sink, and compares them.`}</p><//>`);
	const schema = () => setDialog(html`<${Report} title=${t`Target schema of ${name}`} load=${() => call('POST', `${path}/schema`, {})}
		View=${Schema} close=${close} />`);
	const betweenDatabases = [spec.source, spec.sink].every((end) => 'postgres' in end || 'mysql' in end);
	const tables = (spec.source.postgres ?? spec.source.mysql)?.tables;
	const recopy = () => setDialog(html`<${Recopy} name=${name} tables=${tables} close=${close} />`);
	const remove = () => setDialog(html`<${Delete} name=${name} topic=${spec.source.topic} close=${close} />`);

	return html`<span data-writes class="row push">
			<button onClick=${check}>${t`Check …`}</button>
			${betweenDatabases && html`<button onClick=${schema}>${t`Target schema …`}</button>`}
			<button onClick=${verify}>${t`Verify …`}</button>
			${tables && html`<button onClick=${recopy}>${t`Recopy …`}</button>`}
			${desired === 'stopped' ? html`<button onClick=${start}>${t`Start …`}</button>` : html`
				<button onClick=${restart}>${t`Restart …`}</button>
				<button onClick=${stop}>${t`Stop …`}</button>`}
			<button class="danger" onClick=${reset}>${t`Reset …`}</button>
			<button class="danger" onClick=${remove}>${t`Delete …`}</button></span>
		${dialog}`;
}

/**
 * Report shows the result of load. With a verb it waits for a click on that button.
 * @param {{title: unknown, verb?: unknown, load: () => Promise<object>, View: Function, close: () => void, children?: unknown}} props
 */
function Report({title, verb, load, View, close, children}) {
	const [result, setResult] = useState(/** @type {object | undefined} */ (undefined));
	const {busy, error, run} = useAction();
	const begin = async () => setResult(await run(load));
	useEffect(() => { if (!verb) begin(); }, []);

	return html`<${Dialog} label=${title} close=${close}><h1>${title}</h1>
		<div role="status" class="lead">${busy ? html`<p class="soft">${t`Working …`}</p>` : result ? html`<${View} ...${result} />` : children}</div>
		${error && html`<${Problem} error=${error} retry=${begin} />`}
		<p class="row ends"><button onClick=${close}>${t`Close`}</button>
			${verb && !result && html`<button class="main" disabled=${busy} onClick=${begin}>${verb}</button>`}</p><//>`;
}

/** @param {Checked} props */
function Problems({runtime, problems}) {
	if (!problems?.length) return html`<p>${t`Runtime ${runtime} found no problems.`}</p>`;

	return html`<p>${t`Runtime ${runtime} found these problems:`}</p>
		${problems.map(({field, message, fix}) => html`<div class="note bad wraps"><code>${field}</code><p>${message}</p>
			${fix && html`<pre class="command mono">${fix}</pre>`}</div>`)}`;
}

/** @param {{sql: string}} props */
function Schema({sql}) {
	return html`<p>${t`Run this SQL in the sink's database. It leaves the columns and rows of existing tables as they are.`}</p>
		<p><a download="schema.sql" href=${`data:application/sql;charset=utf-8,${encodeURIComponent(sql)}`}>${t`Download the SQL`}</a></p>
		<pre class="command mono">${sql}</pre>`;
}

/** @param {Verified} props */
function Differences({expected, found, differences, more}) {
	/** @type {Record<string, unknown>} */
	const kinds = {missing: t`missing from the sink`, extra: t`only in the sink`, different: t`has other values`};
	/** @type {TableColumn<Difference>[]} */
	const columns = [[t`Record`, ({key}) => html`<code>${key}</code>`], [t`Difference`, ({kind}) => kinds[kind] ?? kind]];

	return html`<p><strong>${differences?.length ? t`Source and sink differ.` : t`Source and sink agree.`}</strong>
			${' '}${t`Records expected: ${num(expected)}. Found in the sink: ${num(found)}.`}</p>
		${Boolean(differences?.length) && html`<div class="lead"><${Table} label=${t`Difference`} rows=${differences} columns=${columns} /></div>`}
		${more && html`<p class="soft">${t`More records differ than are listed.`}</p>`}`;
}

/** @param {{name: string, tables: string[], close: () => void}} props */
function Recopy({name, tables, close}) {
	const [table, setTable] = useState('');
	const submit = () => call('POST', `${pipelinePath(name)}/recopy`, {tables: [table.trim()]});

	return html`<${Form} title=${t`Recopy a table of ${name}`} verb=${t`Recopy`} ready=${Boolean(table.trim())} submit=${submit}
		done=${t`The copy of ${table.trim()} was requested.`} close=${close}>
		<p>${t`The changes of all tables keep flowing meanwhile. Rows that only the sink has are not deleted.`}</p>
		<label class="field"><span>${t`Table or pattern`}</span>
			<input class="mono" list="recopy-tables" value=${table} autocomplete="off" spellcheck="false" autofocus
				onInput=${(/** @type {{target: HTMLInputElement}} */ event) => setTable(event.target.value)} /></label>
		<datalist id="recopy-tables">${tables.map((value) => html`<option value=${value} />`)}</datalist><//>`;
}

/**
 * Delete stays open if the server reports something that must be removed by hand.
 * @param {{name: string, topic?: string, close: () => void}} props
 */
function Delete({name, topic, close}) {
	const [leftovers, setLeftovers] = useState(/** @type {string[] | undefined} */ (undefined));
	const deleted = useRef(false);
	const remove = async () => {
		const response = await call('DELETE', pipelinePath(name));
		deleted.current = true;
		setUnsaved(editIdOf(name), undefined);
		if (response.leftovers?.length) setLeftovers(response.leftovers);
		else go(base);
	};

	if (leftovers) return html`<${Dialog} kind="box" label=${t`${name} is deleted`} close=${() => go(base)}><h1>${t`${name} is deleted`}</h1>
		<p>${t`Remove what remains by hand:`}</p>${leftovers.map((text) => html`<p class="note warn wraps">${text}</p>`)}
		<p class="row ends"><button onClick=${() => go(base)}>${t`Close`}</button></p><//>`;

	return html`<${Confirm} title=${t`Delete ${name}?`} verb=${t`Delete`} danger word=${name} action=${remove}
		done=${t`${name} is deleted`} close=${() => deleted.current || close()}>
		<p>${t`The pipeline loses its position and its replication slot, if it has one. Records in the sink remain.`}</p>
		${topic && html`<p>${t`Its own queue for the topic ${topic} is deleted too, with the messages that wait there.`}</p>`}<//>`;
}
