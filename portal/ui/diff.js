// What differs between two texts: in one column (Diff), or side by side (Sides). What differs within a line is marked.
import {html, useMemo, useState} from '../lib/preact.js';
import {many, t} from './text.js';
import {compareOpaque, Opaque} from './values.js';

const largestTable = 4e6; // cells; beyond it the whole middle is shown as replaced

// compareLines gives [sign, line, number in the old text, number in the new one], with the sign ' ', '-' or '+'.
export function compareLines(from, to) {
	const marks = from && to && from.endsWith('\n') !== to.endsWith('\n'); // else nothing of the kind changes
	const old = linesOf(from, marks), now = linesOf(to, marks);

	// What is equal at both ends costs nothing.
	let top = 0, end = 0;
	while (top < old.length && top < now.length && old[top] === now[top]) top++;
	while (end < old.length - top && end < now.length - top && old.at(-1 - end) === now.at(-1 - end)) end++;

	const middle = compareMiddle(old.slice(top, old.length - end), now.slice(top, now.length - end), top);
	return [
		...old.slice(0, top).map((line, i) => [' ', line, i + 1, i + 1]),
		...middle,
		...old.slice(old.length - end).map((line, i) => [' ', line, old.length - end + i + 1, now.length - end + i + 1]),
	];
}

// linesOf gives a line that says so where the last newline is missing: to add or drop it is a change.
function linesOf(text, marksEnd) {
	if (!text) return [];
	const lines = text.split('\n');
	if (lines.at(-1) === '') lines.pop();
	else if (marksEnd) lines.push('\\ ' + t`No newline at end of file`);
	return lines;
}

// compareMiddle finds the longest common subsequence by the usual table.
function compareMiddle(old, now, top) {
	const small = old.length * now.length < largestTable, out = [];
	const length = small ? Array.from({length: old.length + 1}, () => new Uint16Array(now.length + 1)) : null;
	for (let i = old.length - 1; small && i >= 0; i--) {
		for (let j = now.length - 1; j >= 0; j--) {
			length[i][j] = old[i] === now[j] ? length[i + 1][j + 1] + 1 : Math.max(length[i + 1][j], length[i][j + 1]);
		}
	}

	for (let i = 0, j = 0; i < old.length || j < now.length;) {
		if (small && i < old.length && j < now.length && old[i] === now[j]) out.push([' ', old[i], top + ++i, top + ++j]);
		else if (i < old.length && (j >= now.length || !small || length[i + 1][j] >= length[i][j + 1])) out.push(['-', old[i], top + ++i, 0]);
		else out.push(['+', now[j], 0, top + ++j]);
	}
	return out;
}

// markWithinLines notes what differs within a line, where as many lines came as went.
function markWithinLines(lines) {
	for (let i = 0, j; i < lines.length; i = j + 1) {
		for (j = i; lines[j]?.[0] === '-'; j++);
		const gone = j - i, came = lines.slice(j, j + gone);
		if (!gone || came.length < gone || came.some(([sign]) => sign !== '+') || lines[j + gone]?.[0] === '+') continue;

		for (let k = 0; k < gone; k++) {
			const a = lines[i + k], b = lines[j + k], shorter = Math.min(a[1].length, b[1].length);
			let top = 0, end = 0;
			while (top < shorter && a[1][top] === b[1][top]) top++;
			while (end < shorter - top && a[1].at(-1 - end) === b[1].at(-1 - end)) end++;
			if (top + end > shorter / 3) a.mark = b.mark = [top, end];
		}
	}
	return lines;
}

// A control character is invisible, and a bidirectional one reorders its line, so a reviewer would read another text than clients get.
const controls = /(?![\t\n]|\r$)[\p{Cc}\p{Bidi_Control}]/gu;

/**
 * escapeControls shows the control characters in the lines of a text as escapes such as \u202e.
 * @param {string} text
 */
export const escapeControls = (text) => text.split('\n')
	.map((line) => line.replace(controls, (c) => '\\u' + c.charCodeAt(0).toString(16).padStart(4, '0'))).join('\n');

const markedLine = (line, mark) => !mark ? line
	: [line.slice(0, mark[0]), html`<b>${line.slice(mark[0], line.length - mark[1])}</b>`, line.slice(line.length - mark[1])];

// shownLines compares the texts as they are, since a control character and the text of its escape must differ.
const shownLines = (from, to) => markWithinLines(compareLines(from, to).map(([sign, line, a, b]) => [sign, escapeControls(line), a, b]));

const context = 3; // equal lines around each change

const firstLines = 2000; // more would keep the browser busy for seconds

// useNearLines tells which lines to draw: the changed ones and their context. Of very many, it offers the later ones with a button.
function useNearLines(isChanged) {
	const [showsAll, showAll] = useState(false), near = isChanged.map(() => false);
	isChanged.forEach((changed, i) => { if (changed) near.fill(true, Math.max(0, i - context), i + context + 1); });

	const later = showsAll ? [] : [...near.keys()].filter((i) => near[i]).slice(firstLines);
	if (later.length) near.fill(false, later[0]);
	return [near, later.length > 0 && html`<div class="gap"><button type="button" class="bare" onClick=${() => showAll(true)}>
		${many(later.length, 'Show 1 more line', 'Show {} more lines')}</button></div>`];
}

const hasOpaque = ({from, to}) => from instanceof Opaque || to instanceof Opaque;

// OpaqueSides stands for a comparison with a secret or a binary value, which have no lines.
function OpaqueSides({from, to, left = t`Before`, right = t`After`}) {
	const show = (value) => value instanceof Opaque ? html`<span class="soft">${value.description}</span>` : html`<span>${escapeControls(value)}</span>`;
	return html`<div class="sides opaque" tabindex="0" role="group" aria-label=${t`changes`}>
		<div class="head">${left}</div><div class="head">${right}</div>
		<div>${show(from)}</div><div>${show(to)}</div><div class="gap">${compareOpaque(from, to)}</div></div>`;
}

// Diff and Sides take texts, or the opaque values of values.js.
export const Diff = (props) => html`<${hasOpaque(props) ? OpaqueSides : TextDiff} ...${props} />`;
export const Sides = (props) => html`<${hasOpaque(props) ? OpaqueSides : TextSides} ...${props} />`;

function TextDiff({from, to}) {
	const lines = useMemo(() => shownLines(from, to), [from, to]);
	const [near, more] = useNearLines(lines.map(([sign]) => sign !== ' '));
	if (from === to) return html`<p class="empty">${t`No differences.`}</p>`;

	return html`<div class="diff" tabindex="0" role="group" aria-label=${t`changes`}>
		${lines.map(({0: sign, 1: line, 2: a, 3: b, mark}, i) => near[i]
			? html`<div class=${{'+': 'add', '-': 'del'}[sign]}><i>${b || a}</i>${sign} ${markedLine(line, mark)}</div>`
			: near[i - 1] && html`<div class="soft"><i></i>…</div>`)}${more}</div>`;
}

// pairLines puts what went beside what came: [old line, new line], either of which may be missing.
function pairLines(lines) {
	const pairs = [];
	for (let i = 0; i < lines.length;) {
		if (lines[i][0] === ' ') {
			pairs.push([lines[i], lines[i++]]);
			continue;
		}
		const gone = [], came = [];
		while (lines[i]?.[0] === '-') gone.push(lines[i++]);
		while (lines[i]?.[0] === '+') came.push(lines[i++]);
		for (let k = 0; k < Math.max(gone.length, came.length); k++) pairs.push([gone[k], came[k]]);
	}
	return pairs;
}

// Side is one line of one text; on a phone the sides stand below each other, and equal lines once.
function Side({line, number, is}) {
	if (!line) return html`<div class="none"></div>`;
	const [sign, text] = line, equal = is === 'add' ? 'twin' : '';
	return html`<div class=${sign === ' ' ? equal : is}><i>${line[number]}${sign}</i><span>${markedLine(text, line.mark)}</span></div>`;
}

// TextSides shows the old text on the left and the new one on the right. left and right say what they are; with always they stand
// there even when nothing differs.
function TextSides({from, to, left, right, always}) {
	const pairs = useMemo(() => pairLines(shownLines(from, to)), [from, to]);
	const [near, more] = useNearLines(pairs.map(([old, now]) => old !== now));
	if (from === to && !always) return html`<p class="empty">${t`No differences.`}</p>`;

	return html`<div class="sides" tabindex="0" role="group" aria-label=${t`changes`}>
		<div class="head">${left}</div><div class="head">${right}</div>${from === to && html`<div class="gap">${t`No differences.`}</div>`}
		${pairs.map(([old, now], i) => near[i]
			? html`<${Side} line=${old} number=${2} is="del" /><${Side} line=${now} number=${3} is="add" />`
			: near[i - 1] && html`<div class="gap">…</div>`)}${more}</div>`;
}
