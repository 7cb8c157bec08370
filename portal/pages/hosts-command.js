// @ts-check
// One command: its progress and its result on each host.
import {html, useEffect, useState} from '../lib/preact.js';
import {go, setQuery} from '../ui/address.js';
import {Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {useMay} from '../ui/login.js';
import {Answer, Confirm, Dialog, Table} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {plainText} from '../ui/terminal.js';
import {many, moment, num, t} from '../ui/text.js';
import {Binary, bytesOf, decodeValue} from '../ui/values.js';
import {commandLine, commandLink, countDone, formatSelector, Outcomes, resultLook} from './hosts-commands.js';
import {api, base, Facts, HostName, progressMs, refreshMs, State, Up, usePolled} from './hosts-parts.js';

/** @import {Command} from './hosts-commands.js' */
/** @import {ListColumn, TableColumn} from './hosts-parts.js' */

/**
 * @typedef {object} Result
 * @property {string} host
 * @property {string} state
 * @property {string} [code]
 * @property {string} [error]
 * @property {number} [exit_status]
 * @property {string} [stdout]
 * @property {string} [stderr]
 * @property {boolean} [more] stdout and stderr are not the exact output.
 * @property {boolean} [late] It has replaced an assumed outcome.
 * @property {string} [started]
 * @property {string} [finished]
 * @property {Result[]} [children] The results of an attached cluster.
 */

// A result has the last 1 KiB of each stream, less a character that the cut would split.
const shortestTailBytes = 1021;

/** @param {{id: string, url: URL}} props */
export function CommandPage({id, url}) {
	const path = `${api}/commands/${encodeURIComponent(id)}`;
	const [finished, setFinished] = useState(false);
	const every = finished ? 0 : progressMs;
	/** @type {{data: Command | null}} */
	const response = usePolled(path, every);
	useEffect(() => setFinished(Boolean(response.data?.finished) && !response.data?.assumed), [response.data]);
	const outputOf = url.searchParams.get('output');

	return html`<${Up} href="${base}/commands">${t`Commands`}<//><${Answer} of=${response}>${(/** @type {Command} */ command) => html`
		<${Header} command=${command} path=${path} />
		<section><h2>${t`Results`}</h2><div class="results">
			<${List} url=${url} path="${path}/results" field="results" every=${every} columns=${resultColumns()}
				idOf=${(/** @type {Result} */ result) => result.host} empty=${t`You do not have permission to view these items.`} /></div></section>
		${outputOf && html`<${WholeOutput} path=${path} host=${outputOf} close=${() => setQuery({output: ''})} />`}`}<//>`;
}

/** @param {{command: Command, path: string}} props */
function Header({command, path}) {
	const [dialog, setDialog] = useState('');
	const close = () => setDialog('');
	const unsuccessful = command.total - (command.outcomes?.ok ?? 0);
	const mayRun = useMay('changes', 'command');
	const input = decodeValue(command.input);

	return html`<div class="row"><h1 class="mono name">${commandLine(command)}</h1>
			${mayRun && !command.finished && html`<button data-writes class="push danger" onClick=${() => setDialog('cancel')}>${t`Cancel command …`}</button>`}
			${mayRun && command.finished && unsuccessful > 0 && html`<button data-writes class="push" onClick=${() => setDialog('retry')}>${t`Retry …`}</button>`}</div>
		<p class="row lead" role="status"><${Outcomes} command=${command} />
			${!command.finished && html`<progress max=${command.total} value=${countDone(command)} aria-label=${t`progress`}></progress>`}</p>
		<${Facts} facts=${[
			[t`Hosts`, formatSelector(command)],
			[t`Started`, t`${moment(command.created)} by ${command.actor}`],
			[t`Finished`, command.finished && moment(command.finished)],
			[t`Timeout`, command.timeout],
			[t`Wait for offline hosts`, command.expire],
			[t`Hosts per batch`, command.batch],
			[t`Failed hosts tolerated`, command.max_failed?.toString()],
			[t`Input`, input instanceof Binary ? input.description : input && html`<pre class="output mono" tabindex="0">${input}</pre>`],
		]} />
		${dialog === 'cancel' && html`<${Cancel} command=${command} path=${path} close=${close} />`}
		${dialog === 'retry' && html`<${Retry} command=${command} path=${path} hosts=${unsuccessful} close=${close} />`}`;
}

/** @param {{command: Command, path: string, close: () => void}} props */
function Cancel({command, path, close}) {
	const done = (/** @type {Command} */ {outcomes}) => outcomes?.skipped
		? many(outcomes.skipped, '1 host was skipped.', '{} hosts were skipped.') : t`No host was skipped, because all had started.`;

	return html`<${Confirm} danger title=${t`Cancel this command?`} verb=${t`Skip remaining hosts`} done=${done}
		action=${() => call('POST', `${path}/cancel`, {})} close=${close}>
		<pre class="command mono">${commandLine(command)}</pre>
		<p>${t`Hosts that have not started it are skipped. The others run it to the end.`}</p><//>`;
}

/** @param {{command: Command, path: string, hosts: number, close: () => void}} props */
function Retry({command, path, hosts, close}) {
	/** @type {{data: {results: Result[]} | null}} */
	const {data} = usePolled(`${path}/results?limit=1000`, refreshMs);
	const names = data?.results.filter(({state}) => state !== 'ok').map(({host}) => host) ?? [];
	const retry = async () => go(commandLink(await call('POST', `${path}/retry`, {})));

	return html`<${Confirm} title=${many(hosts, 'Retry on 1 host?', 'Retry on {} hosts?')} verb=${t`Retry`} done=${t`The command was sent.`} action=${retry} close=${close}>
		<pre class="command mono">${commandLine(command)}</pre>
		<p>${t`This runs the command again on every host where it did not succeed. A host that has not reported yet does so first, and does not repeat a success.`}</p>
		${names.length > 0 && html`<${Names} names=${names} />`}
		${data && names.length < hosts && html`<p class="soft">${t`Hosts that are not listed: ${num(hosts - names.length)}.`}</p>`}<//>`;
}

/** @param {Result} result */
const secondsOf = ({started, finished, late}) => started && finished && !late ? (Date.parse(finished) - Date.parse(started)) / 1000 : null;

/** @type {(result: Result) => string} */
const searchText = ({code, error, stdout, stderr, children = []}) => [code, error, plainText(stdout), plainText(stderr), ...children.flatMap((child) => [child.host, searchText(child)])].join(' ');

/** @returns {ListColumn<Result>[]} */
const resultColumns = () => [
	{name: 'host', head: t`Host`, value: (result) => result.host, cell: (result) => html`<${HostName} name=${result.host} />`},
	{name: 'state', head: t`State`, value: (result) => resultLook(result.state)[1], cell: (result) => html`<${State} look=${resultLook(result.state)} />`},
	{name: 'exit', head: t`Exit status`, value: (result) => result.exit_status, cell: (result) => result.exit_status ?? '–', num: true},
	{name: 'duration', head: t`Duration`, value: secondsOf, cell: (result) => secondsOf(result) === null ? '–' : t`${num(secondsOf(result))} s`, num: true},
	{name: 'output', head: t`Output`, value: searchText, cell: (result) => html`<${Details} result=${result} />
		${result.more && html`<button class="bare" onClick=${() => setQuery({output: result.host})}>${t`Show the whole output`}</button>`}`},
];

/** @param {{stdout?: string, stderr?: string}} props */
const Streams = ({stdout, stderr}) => Object.entries({stdout, stderr}).filter(([, text]) => text).map(([name, text]) => html`
	<div class="stream"><span class="soft">${name}</span><pre class="output mono" tabindex="0" data-stream=${name}>${plainText(text)}</pre></div>`);

/**
 * describeOmission says why a result lacks the exact output.
 * @param {Result} result
 */
function describeOmission({stdout = '', stderr = ''}) {
	const isShort = [stdout, stderr].every((text) => new Blob([text]).size < shortestTailBytes);
	if (isShort && (stdout + stderr).includes('\uFFFD')) return t`Bytes that are not UTF-8 were replaced.`;
	return t`The start of the output is cut off.`;
}

/** @param {{result: Result}} props */
function Details({result}) {
	/** @type {TableColumn<Result>[]} */
	const columns = [
		[t`Host`, (child) => html`<span class="mono">${child.host}</span>`],
		[t`State`, (child) => html`<${State} look=${resultLook(child.state)} />`],
		[t`Exit status`, (child) => child.exit_status ?? '–', 'num'],
		[t`Output`, (child) => html`<${Details} result=${child} />`],
	];

	return html`${result.late && html`<p class="soft">${t`The host reported this result late.`}</p>`}
		${(result.error || result.code) && html`<p class="wraps">${result.error} <code class="soft">${result.code}</code></p>`}
		${result.more && html`<p class="soft">${describeOmission(result)}</p>`}
		<${Streams} stdout=${result.stdout} stderr=${result.stderr} />
		${Boolean(result.children?.length) && html`<${Table} label=${t`Results in ${result.host}`} rows=${result.children} columns=${columns} />`}`;
}

/** @param {{path: string, host: string, close: () => void}} props */
function WholeOutput({path, host, close}) {
	const response = usePolled(`${path}/results/${encodeURIComponent(host)}/output`, 0);
	const lossyText = (/** @type {string | undefined} */ base64) => new TextDecoder().decode(bytesOf(base64));

	return html`<${Dialog} kind="wide" label=${t`Output on ${host}`} close=${close}>
		<div class="row"><h1>${t`Output on ${host}`}</h1><button class="push" onClick=${close}>${t`Close`}</button></div>
		<${Answer} of=${response}>${(/** @type {{stdout?: string, stderr?: string, truncated?: boolean}} */ output) => html`<section class="first">
			${output.truncated && html`<p class="note warn">${t`Only the last 1 MiB of each stream was kept.`}</p>`}
			<${Streams} stdout=${lossyText(output.stdout)} stderr=${lossyText(output.stderr)} /></section>`}<//><//>`;
}
