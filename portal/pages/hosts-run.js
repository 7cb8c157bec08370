// @ts-check
// The form that runs a command on hosts.
import {html, useMemo, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {useMay} from '../ui/login.js';
import {Field, Form} from '../ui/parts.js';
import {call, usualInterval} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {api, base, LabelsField, useFields, usePolled} from './hosts-parts.js';

/** @import {Host, InputEvent, Labels} from './hosts-parts.js' */
/** @typedef {{all?: boolean, hosts?: string[], labels?: Labels, deep: boolean}} Selector */

const maxNamesShown = 8;

/**
 * argumentsOf keeps empty lines, except at the end. Without them, the later arguments would change their positions.
 * @param {string} text
 */
const argumentsOf = (text) => /^\n*$/.test(text) ? [] : text.replace(/\n+$/, '').split('\n');

/** @param {{hosts?: string[], close: () => void}} props */
export function RunForm({hosts = [], close}) {
	const {fields, input} = useFields({command: '', args: '', hosts: hosts.join(', '), timeout: '', expire: '', batch: '', maxFailed: ''});
	const [labels, setLabels] = useState(/** @type {Labels | undefined} */ (undefined));
	const [by, setBy] = useState(hosts.length ? 'names' : 'labels');
	const [deep, setDeep] = useState(false);

	// Submitting the same form again after a lost response must not run the command twice.
	const key = useMemo(() => crypto.getRandomValues(new Uint32Array(4)).join('-'), [fields, labels, by, deep]);

	/** @type {Selector} */
	const selector = by === 'names' ? {hosts: fields.hosts.split(/[\s,]+/).filter(Boolean), deep}
		: by === 'labels' ? {labels, deep} : {all: true, deep};
	const submit = async () => {
		const {id} = await call('POST', `${api}/commands`, {
			...selector, key, command: fields.command.trim(), args: argumentsOf(fields.args),
			timeout: fields.timeout || undefined, expire: fields.expire || undefined, batch: fields.batch || undefined,
			max_failed: fields.maxFailed ? Number(fields.maxFailed) : undefined,
		});
		go(`${base}/commands/${id}`);
	};
	const selects = Boolean(selector.all || selector.hosts?.length || selector.labels);

	return html`<${Form} kind="drawer run-form" title=${t`Run a command`} verb=${t`Run`} done=${t`The command was sent.`}
		ready=${selects && Boolean(fields.command.trim())} submit=${submit} close=${close}>
		<${Field} name="command" label=${t`Command`} hint=${t`A name from the agent.toml of the hosts.`}><input class="mono" autofocus ...${input('command')} /><//>
		<${Field} name="args" label=${t`Arguments`} hint=${t`One per line; an empty line is an empty argument. No shell interprets them.`}><textarea class="mono" rows="2" ...${input('args')}></textarea><//>
		<${Field} label=${t`Run on`}><select value=${by} onChange=${(/** @type {InputEvent} */ e) => setBy(e.target.value)}>
			<option value="labels">${t`Hosts with labels`}</option><option value="names">${t`Hosts by name`}</option><option value="all">${t`All hosts`}</option></select><//>
		${by === 'labels' && html`<${LabelsField} labels=${labels} set=${setLabels} />`}
		${by === 'names' && html`<${Field} name="names hosts" label=${t`Host names`} hint=${t`Separated by commas.`}><input class="mono" ...${input('hosts')} /><//>`}
		<label class="row"><input type="checkbox" checked=${deep} onChange=${(/** @type {InputEvent} */ e) => setDeep(e.target.checked)} />
			${t`Include attached clusters`}</label>
		<${Matches} selector=${selects ? selector : null} />
		<div class="fields">
			<${Field} name="timeout" label=${t`Timeout`}><input class="mono" placeholder="1m" ...${input('timeout')} /><//>
			<${Field} name="expire" label=${t`Wait for offline hosts`} hint=${t`For example, 1h. By default they fail at once.`}><input class="mono" ...${input('expire')} /><//>
			<${Field} name="batch" label=${t`Hosts per batch`} hint=${t`For example, 3 or 10%. Leave empty for all at once.`}><input class="mono" ...${input('batch')} /><//>
			<${Field} name="max_failed" label=${t`Failed hosts tolerated`} hint=${t`With more, the remaining batches are skipped.`}><input type="number" min="0" ...${input('maxFailed')} /><//></div><//>`;
}

/** @type {(host: Host, selector: Selector) => boolean} */
function isSelected(host, {hosts, labels = {}, deep}) {
	if (hosts) return hosts.includes(host.name);
	return host.cluster ? deep : Object.entries(labels).every(([name, value]) => host.labels?.[name] === value);
}

/**
 * Matches previews the hosts that a selector matches. It is blank unless the user can read the whole list of hosts.
 * @param {{selector: Selector | null}} props
 */
function Matches({selector}) {
	/** @type {{data: {hosts: Host[], next_page_token?: string, filtered?: boolean} | null}} */
	const {data} = usePolled(useMay('reads', 'host') && `${api}/hosts?limit=1000`, usualInterval);

	const describe = () => {
		if (!selector || !data || data.next_page_token || data.filtered) return '';

		const names = data.hosts.filter((host) => isSelected(host, selector)).map((host) => host.cluster ? `${host.name} (${t`cluster`})` : host.name);
		const shown = names.slice(0, maxNamesShown).join(', ') + (names.length > maxNamesShown ? ', …' : '');
		return names.length ? t`Matches ${many(names.length, '1 host', '{} hosts')}: ${shown}` : t`No host matches.`;
	};
	return html`<p class="lead matches" role="status">${describe()}</p>`;
}
