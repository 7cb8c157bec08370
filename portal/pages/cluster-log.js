// The last lines of a node's log, the newest below, as they come.
import {html, useEffect, useRef} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Answer} from '../ui/parts.js';
import {useGet} from '../ui/server.js';
import {moment, t} from '../ui/text.js';

const maxLines = 300;
const levels = {debug: () => t`all levels`, info: () => t`info and above`, warn: () => t`warnings and errors`, error: () => t`errors only`};

export function Log({url, id}) {
	const level = url.searchParams.get('level') ?? 'debug', filter = url.searchParams.get('filter') ?? '';
	const query = new URLSearchParams({node: id, level, limit: maxLines, ...filter && {q: filter}});
	const log = useGet(`/v1/system/log?${query}`, {every: 2000});

	return html`<section class="log"><div class="row tools">
			<input type="search" aria-label=${t`Filter`} placeholder=${t`Filter: word, -word`} value=${filter}
				onInput=${(e) => setQuery({filter: e.target.value})} />
			<select aria-label=${t`Level`} value=${level} onChange=${(e) => setQuery({level: e.target.value})}>
				${Object.entries(levels).map(([name, say]) => html`<option value=${name}>${say()}</option>`)}</select></div>
		<${Answer} of=${log} none=${(d) => !d.lines.length} empty=${t`No matching log lines.`}>
			${(d) => html`<${Lines} lines=${d.lines} />
				${d.lines.length === maxLines && html`<p class="soft">${t`Only the newest ${maxLines} matching lines are shown.`}</p>`}`}<//></section>`;
}

// Lines stays at the end while one is there, and keeps still when one has scrolled up.
function Lines({lines}) {
	const box = useRef(), atEnd = useRef(true);
	useEffect(() => { if (atEnd.current) box.current.scrollTop = box.current.scrollHeight; }, [lines]);
	const scrolled = ({target}) => { atEnd.current = target.scrollHeight - target.scrollTop - target.clientHeight < 30; };

	return html`<ol class="log-lines mono" tabindex="0" aria-label=${t`Log lines`} ref=${box} onScroll=${scrolled}>
		${lines.map((line) => html`<${Line} key=${line.number} ...${line} />`)}</ol>`;
}

const Line = ({time, level, text, attributes = []}) => html`<li class=${level}>
	<time datetime=${time} title=${moment(time)}>${new Date(time).toTimeString().slice(0, 8)}</time>
	<span class="level">${level}</span>
	<span>${text} <span class="soft">${attributes.map((a) => `${a.name}=${a.value}`).join('  ')}</span></span></li>`;
