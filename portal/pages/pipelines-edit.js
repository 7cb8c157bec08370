// @ts-check
// Creates and edits a pipeline as a file. The server parses it, and the definition stays text, so that numbers keep their digits.
import {html, useEffect, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {Diff, Sides} from '../ui/diff.js';
import {Conflict, useEdit} from '../ui/edit.js';
import {useModule} from '../ui/modules.js';
import {Answer, Confirm, Field, Form, Problem} from '../ui/parts.js';
import {call, callExact, useAction, useCheck} from '../ui/server.js';
import {t} from '../ui/text.js';
import {Up, useFields} from './hosts-parts.js';
import {fieldOf} from './pipelines-json.js';
import {base, editIdOf, pipelineLink, pipelinePath, useFile} from './pipelines-parts.js';
import {isWhole, useBadRecord} from './pipelines-record.js';
import {starters} from './pipelines-starters.js';
import {Trial} from './pipelines-try.js';

/** @import {InputEvent} from './hosts-parts.js' */
/** @import {Pipeline, PipelineFile} from './pipelines-parts.js' */
/** @typedef {{text: string, base: PipelineFile}} Draft What the user has made of a file. A new pipeline has revision 0. */
/** @typedef {{name: string, base: PipelineFile, spec: string, text: string, problem?: string, needs_reset?: boolean}} Preview */

export function NewPipeline() {
	const [chosen, choose] = useState(0);
	const picker = html`<select aria-label=${t`Starter example`} value=${chosen} onChange=${(/** @type {InputEvent} */ e) => choose(Number(e.target.value))}>
		${starters().map(({title}, i) => html`<option value=${i}>${title}</option>`)}</select>`;

	return html`<${Up} href=${base}>${t`Pipelines`}<//><h1>${t`New pipeline`}</h1>
		<${FileEditor} key=${chosen} file=${{text: starters()[chosen].text, revision: 0}} picker=${picker} />`;
}

/** @param {{pipeline: Pipeline}} props */
export function EditPipeline({pipeline}) {
	const {data: record} = useBadRecord(pipeline);
	const sample = record && isWhole(record) ? record.event : undefined;

	return html`<${Answer} of=${useFile(pipeline)}>
		${(/** @type {PipelineFile} */ file) => html`<${FileEditor} file=${file} pipeline=${pipeline} sample=${sample} />`}<//>`;
}

/**
 * nameIn finds the name of a new pipeline, for the path of requests. The server checks it against the file.
 * @param {string} text
 */
function nameIn(text) {
	try {
		const {name} = JSON.parse(text);
		if (typeof name === 'string' && name) return name;
	} catch {
		// It is YAML, or not finished yet.
	}

	const names = [...text.matchAll(/(?:^|[{,])([ \t]*)["']?name["']?\s*:\s*["']?([\w-]{1,63})/gm)];
	const depth = (/** @type {RegExpMatchArray} */ match) => /^[{,]/.test(match[0]) ? text.length : match[1].length;
	return names.sort((a, b) => depth(a) - depth(b))[0]?.[2] ?? 'pipeline';
}

/** @param {Draft} work */
const previewRequest = (work) => ({text: work.text, if_revision: work.base.revision});

/** @type {(name: string, work: Draft) => Promise<Preview>} */
async function loadPreview(name, work) {
	const {data, text} = await callExact('POST', `${pipelinePath(name)}/preview`, previewRequest(work));
	return {...data, name, base: work.base, spec: fieldOf(text, 'spec')};
}

/** @param {{file: PipelineFile, pipeline?: Pipeline, sample?: string, picker?: unknown}} props */
function FileEditor({file, pipeline, sample, picker}) {
	const editor = /** @type {{default: Function} | null} */ (useModule(() => import('../ui/editor.js')));
	const edit = useEdit({id: editIdOf(pipeline?.name ?? ''), value: file.text, revision: file.revision});
	const {changed, outdated, discard} = edit;
	const work = {text: edit.value, base: {text: edit.base, revision: edit.revision}};
	const name = pipeline?.name ?? nameIn(work.text);
	const checked = useCheck(`${pipelinePath(name)}/preview`, !outdated && previewRequest(work));

	const [dialog, setDialog] = useState(/** @type {unknown} */ (null));
	const close = () => setDialog(null);
	const {busy, error, run, clear} = useAction();
	useEffect(clear, [edit.revision]); // the error was about the version that the edit has left
	const review = () => run(async () => {
		const preview = await loadPreview(name, work);
		if (preview.problem) throw new Error(preview.problem);
		setDialog(html`<${Review} preview=${preview} pipeline=${pipeline} saved=${edit.saved} close=${close} />`);
	});
	const confirmDiscard = () => setDialog(html`<${Confirm} title=${t`Discard your draft?`} verb=${t`Discard`} danger action=${discard}
		done=${t`Your draft was discarded.`} close=${close}>
		<${Diff} from=${work.base.text} to=${work.text} /><//>`);
	const change = (/** @type {string} */ text) => {
		clear();
		edit.write(text);
	};
	const loadSteps = async () => fieldOf((await loadPreview(name, work)).spec, 'steps') ?? '[]';

	return html`<${Conflict} edit=${edit} />
		<div class="halves pipeline-editor"><section class="first">
			<div class="row tools"><h2>${t`Pipeline file`}</h2>${!changed && picker}
				<span class="row push">${changed && html`<button onClick=${confirmDiscard}>${t`Discard …`}</button>`}
					<button data-writes class="main" disabled=${busy || outdated} onClick=${review}>${t`Review and save …`}</button></span></div>
			${editor && html`<${editor.default} key=${edit.key} value=${work.text} language="yaml" label=${t`Pipeline file`} change=${change} save=${review} />`}
			<div class="verdict wraps" role="status">${error ? html`<${Problem} error=${error} />` : checked && html`<${Verdict} ...${checked} />`}</div>
			<p class="soft">${t`A value shown as (hidden) is kept. Comments are not saved.`}</p></section>
		<section class="first"><div class="row tools"><h2>${sample ? t`Try these steps on the bad record` : t`Try these steps`}</h2></div>
			<${Trial} key=${sample} pipeline=${name} sample=${sample} version=${work.text} loadSteps=${loadSteps} /></section></div>
		${dialog}`;
}

/** @param {{problem?: string | {detail: string}, needs_reset?: boolean}} props */
function Verdict({problem, needs_reset: needsReset}) {
	if (problem) return html`<p class="note bad">${typeof problem === 'string' ? problem : problem.detail}</p>`;
	if (needsReset) return html`<p class="note warn">${t`The source or the mode changes, so saving resets the pipeline.`}</p>`;
	return html`<p class="note">${t`The file is valid.`}</p>`;
}

/** @type {(pipeline: Pipeline | undefined, preview: Preview) => [verb: unknown, effect: unknown]} */
function effectOf(pipeline, preview) {
	if (!pipeline) return [t`Create and start`, t`A new pipeline starts at once.`];
	if (preview.needs_reset) return [t`Save and reset`,
		t`The pipeline forgets its position and counts, and starts over. The sink may receive records again, and changes that were not read yet may be skipped.`];
	if (pipeline.desired === 'stopped') return [t`Save`, t`The pipeline stays stopped until you start it.`];
	if (pipeline.blocking && preview.text !== preview.base.text) return [t`Save and resume`, t`The pipeline tries the bad record again.`];
	return [t`Save`, t`The pipeline keeps its position.`];
}

/**
 * Review saves exactly what it shows, and only over the revision that it shows.
 * @param {{preview: Preview, pipeline?: Pipeline, saved: () => void, close: () => void}} props
 */
function Review({preview, pipeline, saved, close}) {
	const {name, spec, text, base: old, needs_reset: reset = false} = preview;
	const {fields, input} = useFields({word: ''});
	const [verb, effect] = effectOf(pipeline, preview);
	const submit = async () => {
		const response = await call('PUT', pipelinePath(name), `{"if_revision":${old.revision},"reset":${reset},${spec.slice(1)}`, {'Content-Type': 'application/json'});
		saved();
		go(pipelineLink(name));
		return response;
	};

	return html`<${Form} kind="wide" title=${t`Save the pipeline ${name}?`} verb=${verb} danger=${reset} ready=${!reset || fields.word === name}
		submit=${submit} done=${t`The pipeline ${name} was saved.`} close=${close}><p class="lead">${effect}</p>
		${pipeline ? html`<${Sides} from=${old.text} to=${text} left=${t`Saved version`} right=${t`Your draft`} />` : html`<${Diff} from="" to=${text} />`}
		${reset && html`<${Field} label=${t`Type ${html`<code>${name}</code>`} to confirm`}><input class="mono" ...${input('word')} /><//>`}<//>`;
}
