// List is a table for what can be long: it gets its rows from the server page by page, filters, sorts, exports, and lets
// several rows be chosen and acted on together. Filter and order stand in the address, so that they can be shared.
import {html, useEffect, useMemo, useRef, useState} from '../lib/preact.js';
import {setQuery} from './address.js';
import {Problem} from './parts.js';
import {pageSize, useRows} from './rows.js';
import {useAction} from './server.js';
import {many, num, t} from './text.js';

const firstRows = 100;     // rows drawn before one scrolls
const searchedRows = 20_000; // so many are looked at for a filter or an order

// matches judges a filter: words that must all be there, -word for those that must not, column:word for one column.
export function matches(filter, row, columns) {
	const textOf = (column) => String((column.value ?? (() => ''))(row) ?? '').toLowerCase();
	return filter.toLowerCase().split(/\s+/).filter(Boolean).every((term) => {
		const not = term.startsWith('-') && term.length > 1, word = not ? term.slice(1) : term;
		const [, name, rest] = word.match(/^(\w+):(.+)$/) ?? [], one = columns.find((c) => c.name === name);
		return not !== (one ? textOf(one).includes(rest) : columns.some((c) => textOf(c).includes(word)));
	});
}

function sortRows(rows, column, down) {
	if (!column) return rows;
	const compare = (a, b) => typeof a === 'number' && typeof b === 'number' ? a - b : String(a ?? '').localeCompare(String(b ?? ''), 'en', {numeric: true});
	return [...rows].sort((a, b) => compare(column.value(a), column.value(b)) * (down ? -1 : 1));
}

// exportRows hands the rows in sight over as a file, as they came from the server.
function exportRows(rows, name) {
	const link = document.createElement('a');
	link.href = URL.createObjectURL(new Blob([JSON.stringify(rows, null, '\t')], {type: 'application/json'}));
	link.download = name + '.json';
	link.click();
	URL.revokeObjectURL(link.href);
}

// useChoice keeps the chosen rows by their ids. With Shift all rows between the last click and this one are chosen.
function useChoice(idOf, shown) {
	const [chosen, choose] = useState(new Set()), last = useRef(null);
	const toggle = (row, shift) => choose((old) => {
		const now = new Set(old), on = !now.has(idOf(row));
		const at = shown.findIndex((r) => idOf(r) === idOf(row)), from = shift && last.current ? shown.findIndex((r) => idOf(r) === last.current) : at;
		for (const r of shown.slice(Math.min(at, from < 0 ? at : from), Math.max(at, from) + 1)) on ? now.add(idOf(r)) : now.delete(idOf(r));
		last.current = idOf(row);
		return now;
	});
	return {chosen, toggle, selectShown: () => choose(new Set(shown.map(idOf))), clear: () => choose(new Set())};
}

// List shows what a list operation gives.
//
//	path, field   the operation and the member of its answer that has the rows, such as generators
//	whole         the operation gives all rows at once, without pages
//	of            subject of the live stream that tells of changes
//	every         milliseconds between reloads, for a list without such a subject; by default 10 s
//	loaded(data)  receives each response, for its other fields
//	keep(row)     false for a row that the list leaves out
//	listsOwn      users always see their own items, so the empty text also holds for a filtered list
//	columns       [{name, head, value(row), cell(row), num}]: value is what is filtered, sorted and compared; cell how it looks
//	unlisted      [{name, value(row)}]: what the filter searches besides the columns
//	idOf(row)     needed for actions
//	open(row)     click or Enter on a row
//	actions       [{name, run(rows, done), danger}] on the chosen rows, which opens a dialog, or
//	              [{name, write(rows), done(rows)}], which acts at once: done gives the sentence that confirms it
//	empty         what stands there when there is nothing, with the way to make the first one
export function List({url, path, whole, field, of, every, loaded, columns, unlisted = [], idOf, open, actions, empty, listsOwn, name = field, keep = () => true}) {
	const list = useRows({path, field, of, whole, every, loaded, keep}), [limit, setLimit] = useState(firstRows), {busy, run} = useAction();
	const filter = url.searchParams.get('filter') ?? '', [order, down] = (url.searchParams.get('sort') ?? '').split(' ');
	const column = columns.find((c) => c.name === order && c.value);

	const found = useMemo(() => sortRows(filter ? list.rows.filter((row) => matches(filter, row, [...columns, ...unlisted])) : list.rows, column, down),
		[list.rows, filter, order, down]);
	const shown = found.slice(0, limit), choice = useChoice(idOf, shown);

	// A filter or an order needs the rows that are not here yet, up to a bound that is named below.
	const wanted = (filter || column) && list.rows.length < searchedRows || limit > found.length;
	useEffect(() => { if (!list.done && list.next && wanted && !list.error) list.more(); }, [list.rows, list.next, wanted]);

	if (!list.rows.length && !list.done) return list.error ? html`<${Problem} error=${list.error} retry=${list.reload} />`
		: html`<div aria-busy="true" role="progressbar" aria-label=${t`loading`}><div class="wait"></div><div class="wait"></div></div>`;
	if (!list.rows.length) return html`<div class="empty">${list.cut && !listsOwn ? t`You do not have permission to view these items.` : empty}</div>`;
	const picked = found.filter((row) => choice.chosen.has(idOf?.(row)));
	const finish = () => { choice.clear(); list.reload(); };
	const act = async (action) => {
		if (!action.write) action.run(picked, finish);
		else if (await run(() => action.write(picked), action.done(picked))) finish();
	};
	return html`<div class="list">
		<div class="row tools"><input type="search" aria-label=${t`Filter`} placeholder=${t`Filter: word, -word, column:word`} value=${filter}
				onInput=${(e) => setQuery({filter: e.target.value})} />
			<span class="soft" role="status">${countRows(found, list, filter)}</span>
			${actions && picked.length < shown.length && html`<button data-writes class="bare" onClick=${choice.selectShown}>
				${list.done && shown.length === found.length ? t`Select all` : t`Select the first ${num(shown.length)}`}</button>`}
			${actions && picked.length > 0 && html`<button class="bare" onClick=${choice.clear}>${t`Select none`}</button>`}
			${actions && picked.length > 0 && html`<strong>${many(picked.length, '1 selected', '{} selected')}</strong>${actions.map((a) =>
				html`<button data-writes class=${a.danger ? 'danger' : ''} disabled=${busy} onClick=${() => act(a)}>${a.name}</button>`)}`}
			<button class="bare push" onClick=${() => exportRows(found, name)}>${t`Export list`}</button></div>
		${list.error && html`<${Problem} error=${list.error} retry=${list.reload} />`}
		<${Rows} ...${{columns, shown, open, idOf, choice: actions && choice, order, down}} />
		${shown.length < found.length || !list.done ? html`<${More} key=${limit} reach=${() => setLimit(limit + pageSize)} />` : ''}</div>`;
}

function countRows(found, list, filter) {
	const all = list.done ? num(list.rows.length) : num(list.rows.length) + '+';
	return (filter ? t`${num(found.length)} of ${all}` : all) + (list.cut ? ', ' + t`some items hidden by permissions` : '');
}

const Rows = ({columns, shown, open, idOf, choice, order, down}) => html`<div class="table" tabindex="0" role="group" aria-label=${t`table`}><table>
	<thead><tr data-head=${t`Sort by`}>${choice && html`<th data-writes class="pick"><span class="hidden">${t`selected`}</span></th>`}${columns.map((c) => html`<th class=${c.num && 'num'}
		aria-sort=${c.name === order ? (down ? 'descending' : 'ascending') : undefined}>${!c.value ? c.head : html`<button class="head"
			onClick=${() => setQuery({sort: c.name !== order ? c.name : down ? '' : c.name + ' down'})}>${c.head}${c.name === order && (down ? ' ↓' : ' ↑')}</button>`}</th>`)}</tr></thead>
	<tbody>${shown.map((row) => html`<tr key=${idOf?.(row)} tabindex=${open && 0} aria-selected=${choice?.chosen.has(idOf(row)) ? 'true' : undefined}
		onClick=${open && ((e) => e.target.closest('a, button, input') || open(row))} onKeyDown=${open && ((e) => e.key === 'Enter' && e.target === e.currentTarget && open(row))}>
		${choice && html`<td data-writes class="pick"><input type="checkbox" aria-label=${t`Select ${idOf(row)}`} checked=${choice.chosen.has(idOf(row))}
			onClick=${(e) => choice.toggle(row, e.shiftKey)} /></td>`}
		${columns.map((c) => html`<td class=${c.num && 'num'} data-head=${typeof c.head === 'string' ? c.head : ''}>${c.cell ? c.cell(row) : c.num ? num(c.value(row)) : c.value(row)}</td>`)}</tr>`)}</tbody>
</table></div>`;

// More asks for further rows when it comes into sight.
function More({reach}) {
	const ref = useRef();
	useEffect(() => {
		const seen = new IntersectionObserver(([entry]) => entry.isIntersecting && reach());
		seen.observe(ref.current);
		return () => seen.disconnect();
	}, []);
	return html`<div ref=${ref} class="soft more">${t`More …`}</div>`;
}
