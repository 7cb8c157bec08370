// @ts-check
// Firing and resolved alerts, the rules that raise them, and silences.
import {html, useState} from '../lib/preact.js';
import {Answer, Badge, Table, Tabs, When} from '../ui/parts.js';
import {many, num, t} from '../ui/text.js';
import {api, base, Rules} from './alerts-rules.js';
import {SilenceForm, silenceName} from './alerts-silence-form.js';
import {Silences} from './alerts-silences.js';
import {hiddenTarget, targetLink} from './alerts-target.js';
import {refreshMs, State, usePolled} from './hosts-parts.js';

/** @import {Rule} from './alerts-rules.js' */
/** @import {TableColumn} from './hosts-parts.js' */
/** @typedef {{id: string, state: string, rule: string, on: string, target: string, text: string, started: string, ended?: string, delivery_error?: string, silenced_by?: string}} Alert */
/** @typedef {{alerts?: Alert[], filtered?: boolean, truncated?: boolean}} AlertList */

const maxFiring = 100; // of one rule, as api.MaxFiring

/** @param {{url: URL, rest: string[]}} props */
export default function Section({url, rest: [kind]}) {
	const Page = kind === 'rules' ? Rules : kind === 'silences' ? Silences : Alerts;
	const tabs = [[t`Alerts`, base], [t`Rules`, `${base}/rules`], [t`Silences`, `${base}/silences`]];
	return html`<h1>${t`Alerts`}</h1>
		<${Tabs} label=${t`Alerts`} at=${Page === Alerts ? base : `${base}/${kind}`} tabs=${tabs} />
		<section class="first"><${Page} url=${url} /></section>`;
}

/**
 * The text of an alert has the figures of its last change of state, not the present ones, and textHead says so.
 * @type {(textHead: unknown) => TableColumn<Alert>[]}
 */
const columns = (textHead) => [
	[t`State`, (alert) => html`<${State} look=${alert.state === 'firing' ? ['bad', t`firing`] : ['', t`resolved`]} />`],
	[t`Rule`, (alert) => html`<a class="mono" href="${base}/rules?filter=${encodeURIComponent(`name:${alert.rule}`)}">${alert.rule}</a>`],
	[t`Watched item`, (alert) => html`<a class="mono" href=${targetLink(alert)}>${alert.target}</a>`],
	[textHead, (alert) => html`<div class="wraps">${alert.text}</div>
		${alert.delivery_error && html`<div class="wraps"><${Badge} is="warn">${t`not delivered`}<//> ${alert.delivery_error}</div>`}`],
	[t`Started`, (alert) => html`<${When} at=${alert.started} />`],
];

/**
 * Summary says how many alerts fire, and why that may not be all.
 * @param {{list: AlertList, firing: Alert[]}} props
 */
function Summary({list, firing}) {
	const ruleList = /** @type {{rules?: Rule[], filtered?: boolean} | null} */ (usePolled(`${api}/rules`, refreshMs).data);
	const blocked = ruleList?.rules?.filter((rule) => rule.blocked).length ?? 0;
	const atLimit = [...Map.groupBy(firing, (alert) => alert.rule)].filter(([, alerts]) => alerts.length >= maxFiring).map(([rule]) => rule);

	const count = list.truncated && firing.length === list.alerts?.length ? t`At least ${num(firing.length)} alerts are firing.`
		: many(firing.length, '1 alert is firing.', '{} alerts are firing.');
	const none = list.filtered ? t`No alert that you may read is firing.` : t`No alert is firing.`;

	return html`<p class="lead">${firing.length ? html`<strong>${count}</strong>` : none}
			${ruleList?.rules?.length === 0 && !ruleList.filtered && html` ${t`There are no rules yet, so nothing is watched.`} <a href="${base}/rules">${t`Create a rule`}</a>`}</p>
		${blocked > 0 && html`<p class="note warn"><a href="${base}/rules">
			${many(blocked, '1 rule is blocked, so it is not evaluated.', '{} rules are blocked, so they are not evaluated.')}</a></p>`}
		${atLimit.length > 0 && html`<p class="note warn">${t`These rules have reached their limit of ${maxFiring} alerts, so more items may be affected: ${atLimit.join(', ')}`}</p>`}
		${list.truncated && html`<p class="note">${t`Only the newest ${num(list.alerts?.length)} alerts are listed.`}</p>`}
		${list.filtered && html`<p class="note">${t`Alerts that you have no permission to read are hidden.`}</p>`}`;
}

function Alerts() {
	const response = usePolled(api, refreshMs);
	const ended = [t`Ended`, (/** @type {Alert} */ alert) => html`<${When} at=${alert.ended} />`];

	const [dialog, setDialog] = useState(/** @type {unknown} */ (null));
	const silence = (/** @type {Alert} */ {rule, target}) => {
		const isHidden = target === hiddenTarget;
		const preset = {name: silenceName(rule), rule, target: isHidden ? '' : target};
		setDialog(html`<${SilenceForm} preset=${preset} close=${() => setDialog(null)}>
			${isHidden && html`<p class="note warn">${t`You may not read which item this alert is about. Without one, all alerts of the rule are silenced.`}</p>`}<//>`);
	};
	const silenced = [t`Silences`, (/** @type {Alert} */ alert) => alert.silenced_by
		? html`<a class="mono" href="${base}/silences">${alert.silenced_by}</a>`
		: html`<button data-writes class="bare" onClick=${() => silence(alert)}>${t`Silence …`}</button>`];

	return html`<${Answer} of=${response}>${(/** @type {AlertList} */ list) => {
		const {firing, resolved} = Object.groupBy(list.alerts ?? [], (alert) => alert.state);
		return html`<${Summary} list=${list} firing=${firing ?? []} />
			${firing && html`<${Table} label=${t`Alerts`} columns=${[...columns(t`Details at start`), silenced]} rows=${firing} />`}
			${resolved && html`<section><h2>${t`History`}</h2><${Table} label=${t`History`} columns=${[...columns(t`Details at end`), ended]} rows=${resolved} /></section>`}`;
	}}<//>${dialog}`;
}
