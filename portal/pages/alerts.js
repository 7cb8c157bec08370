// @ts-check
// Firing and resolved alerts, the rules that raise them, and silences.
import {html, useState} from '../lib/preact.js';
import {Answer, Badge, Table, Tabs, When} from '../ui/parts.js';
import {many, t} from '../ui/text.js';
import {api, base, Rules} from './alerts-rules.js';
import {SilenceForm, Silences} from './alerts-silences.js';
import {refreshMs, State, usePolled} from './hosts-parts.js';

/** @import {TableColumn} from './hosts-parts.js' */
/** @typedef {{id: string, state: string, rule: string, target: string, text: string, started: string, ended?: string, delivery_error?: string, silenced_by?: string}} Alert */

/** @param {{url: URL, rest: string[]}} props */
export default function Section({url, rest: [kind]}) {
	const Page = kind === 'rules' ? Rules : kind === 'silences' ? Silences : Alerts;
	const tabs = [[t`Alerts`, base], [t`Rules`, `${base}/rules`], [t`Silences`, `${base}/silences`]];
	return html`<h1>${t`Alerts`}</h1>
		<${Tabs} label=${t`Alerts`} at=${Page === Alerts ? base : `${base}/${kind}`} tabs=${tabs} />
		<section class="first"><${Page} url=${url} /></section>`;
}

/** @returns {TableColumn<Alert>[]} */
const columns = () => [
	[t`State`, (alert) => html`<${State} look=${alert.state === 'firing' ? ['bad', t`firing`] : ['', t`resolved`]} />`],
	[t`Rule`, (alert) => html`<a class="mono" href="${base}/rules?filter=${encodeURIComponent(`name:${alert.rule}`)}">${alert.rule}</a>`],
	[t`Watched item`, (alert) => html`<span class="mono">${alert.target}</span>`],
	[t`Details`, (alert) => html`<div class="wraps">${alert.text}</div>
		${alert.delivery_error && html`<div class="wraps"><${Badge} is="warn">${t`not delivered`}<//> ${alert.delivery_error}</div>`}`],
	[t`Started`, (alert) => html`<${When} at=${alert.started} />`],
];

function Alerts() {
	const response = usePolled(api, refreshMs);
	const hasNoRules = /** @type {{rules?: unknown[]} | null} */ (usePolled(`${api}/rules`, 0).data)?.rules?.length === 0;
	const ended = [t`Ended`, (/** @type {Alert} */ alert) => html`<${When} at=${alert.ended} />`];

	const [dialog, setDialog] = useState(/** @type {unknown} */ (null));
	const silence = (/** @type {Alert} */ {rule, target}) => setDialog(html`<${SilenceForm} preset=${{name: rule, rule, target}}
		saved=${response.reload} close=${() => setDialog(null)} />`);
	const silenced = [t`Silences`, (/** @type {Alert} */ alert) => alert.silenced_by
		? html`<a class="mono" href="${base}/silences">${alert.silenced_by}</a>`
		: html`<button data-writes class="bare" onClick=${() => silence(alert)}>${t`Silence …`}</button>`];

	return html`<${Answer} of=${response}>${(/** @type {{alerts?: Alert[], filtered?: boolean}} */ {alerts, filtered}) => {
		const {firing, resolved} = Object.groupBy(alerts ?? [], (alert) => alert.state);
		return html`<p class="lead">${firing ? html`<strong>${many(firing.length, '1 alert is firing.', '{} alerts are firing.')}</strong>` : t`No alert is firing.`}
				${hasNoRules && html` ${t`There are no rules yet, so nothing is watched.`} <a href="${base}/rules">${t`Create a rule`}</a>`}</p>
			${filtered && html`<p class="note">${t`Alerts that you have no permission to read are hidden.`}</p>`}
			${firing && html`<${Table} label=${t`Alerts`} columns=${[...columns(), silenced]} rows=${firing} />`}
			${resolved && html`<section><h2>${t`History`}</h2><${Table} label=${t`History`} columns=${[...columns(), ended]} rows=${resolved} /></section>`}`;
	}}<//>${dialog}`;
}
