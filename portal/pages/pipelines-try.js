// @ts-check
// Runs steps on a sample event. Steps, sample and results stay text, so that numbers keep their digits.
import {html, useState} from '../lib/preact.js';
import {Answer, Field, Problem} from '../ui/parts.js';
import {callExact, useAction} from '../ui/server.js';
import {t} from '../ui/text.js';
import {useFields} from './hosts-parts.js';
import {fieldOf, indent, partsOf} from './pipelines-json.js';
import {api, useDefinition} from './pipelines-parts.js';

/** @typedef {{event?: string, topic?: string, error?: string}} Result The event is JSON text. */

const exampleSteps = `[
  {"filter": {"data": {"after": {"amount": [{"numeric": [">=", 100]}]}}}},
  {"template": {"order": "$.data.after.id", "text": "Order of \${$.data.after.customer}"}}
]`;

const exampleEvent = `{"specversion": "1.0", "id": "1", "source": "/pipelines/orders", "type": "public.orders.insert",
	"data": {"key": {"id": 7}, "before": null, "after": {"id": 7, "customer": "Ann", "amount": 120.50}}}`;

/** @param {{url: URL}} props */
export function TrySteps({url}) {
	const from = url.searchParams.get('from');
	return from ? html`<${StepsOf} key=${from} name=${from} />` : html`<${Playground} steps=${exampleSteps} />`;
}

/** @param {{name: string}} props */
const StepsOf = ({name}) => html`<${Answer} of=${useDefinition(name)}>
	${(/** @type {string} */ json) => html`<${Playground} pipeline=${name} steps=${indent(fieldOf(json, 'steps') ?? '[]')} />`}<//>`;

/** @type {(label: unknown, text: string) => void} */
function requireJSON(label, text) {
	try {
		JSON.parse(text);
	} catch (cause) {
		throw new Error(`${t`${label}: not valid JSON. ${/** @type {Error} */ (cause).message}`}`, {cause});
	}
}

/** @type {(steps: string, event: string, pipeline: string) => Promise<Result[]>} */
async function runSteps(steps, event, pipeline) {
	requireJSON(t`Steps`, steps);
	requireJSON(t`Sample event`, event);

	const body = `{"pipeline":${JSON.stringify(pipeline)},"steps":${steps},"events":[${event}]}`;
	const {text} = await callExact('POST', `${api}/try`, body, {'Content-Type': 'application/json'});
	return partsOf(fieldOf(text, 'results') ?? '[]').map((result) => ({...JSON.parse(result), event: fieldOf(result, 'event')}));
}

/** @param {{steps: string, pipeline?: string}} props */
function Playground({steps, pipeline = ''}) {
	const {fields, input} = useFields({steps});

	return html`<p class="soft intro">${t`See what steps make of an event. Nothing is stored.`}</p>
		<div class="halves trial">
			<div><${Field} name="steps" label=${t`Steps`} hint=${t`The steps of a pipeline file, as a JSON list.`}><textarea class="mono" rows="14" ...${input('steps')}></textarea><//></div>
			<${Trial} pipeline=${pipeline} version=${fields.steps} loadSteps=${async () => fields.steps} /></div>`;
}

/**
 * Trial runs steps on an editable sample. It hides the outcome once the sample or the version of the steps has changed.
 * @param {{pipeline: string, sample?: string, version: string, loadSteps: () => Promise<string>}} props
 */
export function Trial({pipeline, sample = exampleEvent, version, loadSteps}) {
	const {fields, input} = useFields({event: indent(sample)});
	const [last, setLast] = useState(/** @type {{version?: string, event?: string, results?: Result[]}} */ ({}));
	const {busy, error, run} = useAction();
	const submit = async (/** @type {Event} */ e) => {
		e.preventDefault();
		setLast({version, event: fields.event, results: await run(async () => runSteps(await loadSteps(), fields.event, pipeline))});
	};
	const current = last.version === version && last.event === fields.event;

	return html`<form class="trial" onSubmit=${submit}>
		<${Field} name="event events" label=${t`Sample event`} hint=${t`A CloudEvent, or any other JSON value as its data.`}><textarea class="mono" rows="14" ...${input('event')}></textarea><//>
		<button data-writes disabled=${busy}>${t`Run steps`}</button>
		<div role="status"><h2 class="lead">${t`Result`}</h2>
			${current && error ? html`<${Problem} error=${error} />` : html`<${Results} results=${current ? last.results : undefined} />`}</div></form>`;
}

/** @param {{results?: Result[]}} props */
function Results({results}) {
	if (!results) return html`<p class="soft">${t`Run the steps to see the result.`}</p>`;
	if (!results.length) return html`<p>${t`The event is filtered out.`}</p>`;

	return results.map(({event, topic, error}) => html`
		${error && html`<p class="note bad wraps">${t`Bad record: ${error}`}</p>`}
		${topic && html`<p>${t`Routed to the topic ${html`<code>${topic}</code>`}`}</p>`}
		${event && html`<pre class="command mono">${indent(event)}</pre>`}`);
}
