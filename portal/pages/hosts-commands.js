// @ts-check
// The list of commands, and how commands and their outcomes are shown.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {List} from '../ui/list.js';
import {useMay} from '../ui/login.js';
import {When} from '../ui/parts.js';
import {num, t} from '../ui/text.js';
import {api, base, formatLabels, refreshMs, State} from './hosts-parts.js';
import {RunForm} from './hosts-run.js';

/** @import {Labels, ListColumn, StateLook} from './hosts-parts.js' */

/**
 * @typedef {object} Command
 * @property {string} id
 * @property {string} [type]
 * @property {string} [command]
 * @property {string[]} [args]
 * @property {string} [input] In Base64.
 * @property {string[]} [hosts]
 * @property {Labels} [labels]
 * @property {string} [area]
 * @property {boolean} [deep]
 * @property {string} [timeout]
 * @property {string} [expire]
 * @property {string} [batch]
 * @property {number} [max_failed]
 * @property {string} actor
 * @property {string} created
 * @property {string} [finished]
 * @property {number} total
 * @property {number} [assumed] The number of hosts whose report will replace their outcome.
 * @property {Record<string, number> | null} outcomes
 */

/** @param {{id: string}} command */
export const commandLink = ({id}) => `${base}/commands/${id}`;

/**
 * formatArguments quotes the arguments whose boundaries would be unclear otherwise.
 * @param {string[]} args
 */
export const formatArguments = (args) => args.map((arg) => /^[^\s"]+$/.test(arg) ? arg : JSON.stringify(arg)).join(' ');

/** @param {Command} command */
export const commandLine = ({type = '', command, args = []}) => command ? formatArguments([command, ...args]) : type;

/** @param {Command} command */
export function formatSelector({hosts = [], labels, area, deep}) {
	const selected = [hosts.join(', '), formatLabels(labels)].filter(Boolean);
	return [...selected.length ? selected : [t`all hosts`], area && t`area ${area}`, deep && t`with attached clusters`].filter(Boolean).join(' · ');
}

/** @type {(state: string) => StateLook} */
export function resultLook(state) {
	/** @type {Record<string, StateLook>} */
	const looks = {
		queued: ['', t`queued`], waiting: ['', t`waiting`], running: ['', t`running`], ok: ['live', t`succeeded`], failed: ['bad', t`failed`],
		refused: ['bad', t`refused`], offline: ['bad', t`offline`], timed_out: ['bad', t`timed out`], lost: ['bad', t`lost`], skipped: ['warn', t`skipped`],
	};
	return looks[state] ?? ['', state];
}

/** @param {Command} command */
export const countDone = ({outcomes}) => Object.values(outcomes ?? {}).reduce((sum, count) => sum + count, 0);

/** @type {(command: Command) => StateLook[]} */
function outcomeLooks(command) {
	const open = command.total - countDone(command);
	const counts = Object.entries(command.outcomes ?? {}).filter(([, count]) => count > 0).map(([state, count]) => {
		const [dot, word] = resultLook(state);
		return /** @type {StateLook} */ ([dot, `${num(count)} ${word}`]);
	});
	return open > 0 ? [...counts, ['', t`${num(open)} unfinished`]] : counts;
}

/** @param {{command: Command}} props */
export const Outcomes = ({command}) => html`<span class="outcomes">${outcomeLooks(command).map((look) => html`<${State} look=${look} />`)}</span>`;

/** @returns {ListColumn<Command>[]} */
export const commandColumns = () => [
	{name: 'command', head: t`Command`, value: commandLine,
		cell: (command) => html`<a class="mono one-line" href=${commandLink(command)}>${commandLine(command)}</a>`},
	{name: 'hosts', head: t`Hosts`, value: formatSelector, cell: (command) => html`<span class="one-line">${formatSelector(command)}</span>`},
	{name: 'results', head: t`Results`, value: (command) => outcomeLooks(command).map(([, text]) => text).join(' '),
		cell: (command) => html`<${Outcomes} command=${command} />`},
	{name: 'user', head: t`User`, value: (command) => command.actor},
	{name: 'started', head: t`Started`, value: (command) => command.created, cell: (command) => html`<${When} at=${command.created} />`},
];

/** @param {{url: URL}} props */
export function Commands({url}) {
	const [asking, setAsking] = useState(false);
	const mayRun = useMay('changes', 'command');

	return html`<p class="row"><span class="soft">${t`A command runs once on each selected host. Results are kept for 7 days.`}</span>
			${mayRun && html`<button data-writes class="push" onClick=${() => setAsking(true)}>${t`Run a command …`}</button>`}</p>
		<${List} url=${url} path="${api}/commands" field="commands" every=${refreshMs} columns=${commandColumns()}
			idOf=${(/** @type {Command} */ command) => command.id} open=${(/** @type {Command} */ command) => go(commandLink(command))}
			empty=${html`${t`No commands yet. Allow one in the agent.toml of a host, then run it by its name:`}
				<pre class="command mono">${'[commands.disk]\nrun = ["/usr/bin/df", "-h"]'}</pre>`} />
		${asking && html`<${RunForm} close=${() => setAsking(false)} />`}`;
}
