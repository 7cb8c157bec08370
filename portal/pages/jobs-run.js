// One run: what became of a due time, and what was written on the way.
import {html, useEffect, useRef, useState} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {ActionButton, Answer, Badge, Dialog, Table, When} from '../ui/parts.js';
import {call, useGet} from '../ui/server.js';
import {moment, num, t} from '../ui/text.js';
import {api, fullName, isOpen, jobLink, State, stateWord, took, tookText} from './jobs-data.js';
import {RunAgain} from './jobs-run-again.js';

export function Run({id, close}) {
	const [ended, setEnded] = useState(false);
	const path = `${api}/runs/${encodeURIComponent(id)}`, run = useGet(path, {every: ended ? 0 : 1000});
	useEffect(() => { if (run.data) setEnded(!isOpen(run.data.state)); }, [run.data?.state]);

	return html`<${Dialog} label=${t`Run ID`} close=${close}><${Answer} of=${run}>${(r) => html`
		<div class="row"><h1><a class="mono plain" href=${jobLink({area: r.area, name: r.job})}>${fullName({area: r.area, name: r.job})}</a></h1>
			<span class="push row"><${Buttons} run=${r} path=${path} /><button onClick=${close}>${t`Close`}</button></span></div>
		<p class="row"><${State} of=${r.state} />${r.progress > 0 && isOpen(r.state) && html`<progress max="100" value=${r.progress} aria-label=${t`progress`}></progress> ${num(r.progress)} %`}
			<span class="soft">${sentence(r)}</span></p>
		${r.reason && html`<p class=${r.state === 'succeeded' || isOpen(r.state) ? 'note' : 'note bad'}>${r.reason}</p>`}
		<${Facts} run=${r} />
		${r.parts?.length > 0 && html`<${Parts} parts=${r.parts} />`}
		${r.output && html`<${Output} run=${r} />`}
		${r.state !== 'skipped' && html`<${Log} path=${path} ended=${!isOpen(r.state)} hasOutput=${Boolean(r.output)} />`}`}<//><//>`;
}

function sentence(run) {
	const seconds = took(run);
	if (run.state === 'skipped') return run.count > 1 ? t`${num(run.count)} scheduled times up to ${moment(run.until)}` : '';
	if (run.state === 'waiting') return run.not_before ? html`${t`next attempt`} <${When} at=${run.not_before} />` : '';
	return seconds === null ? '' : isOpen(run.state) ? t`for ${tookText(seconds)}` : t`after ${tookText(seconds)}`;
}

function Buttons({run, path}) {
	const [asked, ask] = useState(false);
	const kill = async () => {
		const {state} = await call('POST', path + '/kill');
		if (state !== 'killed' && !isOpen(state)) throw new Error(t`The run had already ended: ${stateWord(state)}.`);
	};

	if (isOpen(run.state)) return html`<${ActionButton} class="danger" action=${kill} done=${t`The run was killed.`}>${t`Kill run`}<//>`;
	return html`<button data-writes onClick=${() => ask(true)}>${t`Run again …`}</button>${asked && html`<${RunAgain} run=${run} close=${() => ask(false)} />`}`;
}

const causes = () => ({schedule: t`on schedule`, hand: t`manual`, backfill: t`backfill`, dependency: t`dependency`});

function Facts({run}) {
	const params = Object.entries(run.params ?? {});
	const command = run.output?.match(/^command (\d+): \d+ of \d+ hosts ok$/)?.[1];
	const facts = [
		[t`Scheduled time`, html`${moment(run.due)}${run.moved && html` <${Badge}>${t`shifted by daylight saving time`}<//>`}`],
		[t`Trigger`, causes()[run.cause] ?? run.cause], [t`Delay`, run.late], [t`Started`, run.started && moment(run.started)], [t`Finished`, run.ended && moment(run.ended)],
		[t`Worker`, run.worker], [t`Attempt`, run.attempt > 1 && num(run.attempt)], [t`Status code`, run.status], [t`Run ID`, html`<span class="mono">${run.run}</span>`],
		[t`Command on hosts`, command && html`<a class="mono" href="/portal/hosts/commands/${command}">${command}</a>`],
		[t`Parameters`, params.length > 0 && html`<span class="mono">${params.map((pair) => pair.join('=')).join(' ')}</span>`],
	];
	return html`<dl class="facts">${facts.filter(([, value]) => value).map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>`;
}

const Parts = ({parts}) => html`<section><h2>${t`Shards`}</h2><${Table} label=${t`Shards`} rows=${parts} columns=${[
	[t`Shard`, (p) => t`${num((p.shard ?? 0) + 1)} of ${num(p.shards)}`], [t`State`, (p) => html`<${State} of=${p.state} />`], [t`Worker`, (p) => p.worker ?? '–'],
	[t`Duration`, (p) => took(p) === null ? '–' : tookText(took(p)), 'num'], [t`Output`, (p) => html`<span class="mono run-error">${p.reason}</span><span class="mono run-output">${p.output}</span>`]]} /></section>`;

const Output = ({run}) => html`<section><h2>${t`Output`}</h2>
	${run.output_truncated && html`<p class="soft">${t`The output is truncated.`}</p>`}
	<p class="run-output mono" tabindex="0">${run.output}</p></section>`;

const mostLines = 1000;

// Log shows what the run writes as it comes, and stays at the end while one is there.
function Log({path, ended, hasOutput}) {
	const log = useGet(`${path}/log?tail=${mostLines}`, {every: ended ? 0 : 1000}), box = useRef(), atEnd = useRef(true);
	useEffect(() => { if (ended) log.reload(); }, [ended]); // the last lines come with the end
	useEffect(() => { if (box.current && atEnd.current) box.current.scrollTop = box.current.scrollHeight; }, [log.data]);
	const scrolled = ({target}) => { atEnd.current = target.scrollHeight - target.scrollTop - target.clientHeight < 30; };

	if (hasOutput && log.data && !log.data.lines?.length && !log.data.gone) return null;
	return html`<section><h2>${t`Log`}</h2><${Answer} of=${log}>${(d) => html`
		${d.gone && html`<p class="soft">${t`Some lines have expired or are on an unreachable node.`}</p>`}
		${d.lines?.length >= mostLines && html`<p class="soft">${t`Only the last ${num(mostLines)} lines are shown.`}</p>`}
		${!d.lines?.length ? html`<p class="empty">${ended ? t`No output.` : t`No output yet.`}</p>`
			: html`<ol class="log-lines run mono" tabindex="0" aria-label=${t`Log lines`} ref=${box} onScroll=${scrolled}>${d.lines.map((line) => html`
				<li key=${line.number}><time datetime=${line.time} title=${moment(line.time)}>${new Date(line.time).toTimeString().slice(0, 8)}</time>
					<span>${line.text.replace(/\n$/, '')}</span></li>`)}</ol>`}`}<//></section>`;
}
