// One generator: get ids from it, change what can be changed, see how it is set.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {Names, callEach} from '../ui/each.js';
import {useEdit} from '../ui/edit.js';
import {Managed} from '../ui/managed.js';
import {Answer, Badge, Confirm, Field, Form, Problem, When} from '../ui/parts.js';
import {useAllowed} from '../ui/rights.js';
import {call, useAction, useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {AfterRestoreField} from './ids-create.js';

export const pathOfGenerator = (name) => '/v1/numgen/generators/' + encodeURIComponent(name);

// numbersOf returns the kind that supplies a generator's numbers.
const numbersOf = (generator) => generator.options.of ?? generator.kind;
const hasCounter = (generator) => ['segment', 'sequence'].includes(numbersOf(generator));

export function Generator({name}) {
	const response = useGet(pathOfGenerator(name) + '?stale=true', {of: 'generators', every: 10_000}); // the stream ignores the counter
	const generator = response.error?.status === 404 ? {...response, data: null} : response, [asked, ask] = useState('');
	const mayChange = useAllowed('admin', 'id/' + name), mayTake = useAllowed('write', 'id/' + name), mayDelete = useAllowed('delete', 'id/' + name);
	return html`<p class="up"><a href="/portal/ids">${t`All generators`}</a></p>
		<div class="row"><h1 class="mono">${name}</h1><${Managed} list="generators" item=${{name}} explain />${generator.data && mayChange && html`
			<button data-writes class="push" onClick=${() => ask('change')}>${t`Edit …`}</button>
			${hasCounter(generator.data) && html`<button data-writes onClick=${() => ask('set')}>${t`Set the next number …`}</button>`}
			${mayDelete && html`<button data-writes class="danger" onClick=${() => ask('delete')}>${t`Delete …`}</button>`}`}</div>
		<${Answer} of=${generator}>${(g) => html`<p class="soft"><${Badge}>${g.kind}<//> ${g.description}</p>
			${g.warning && html`<p class="note warn sentence">${g.warning}</p>`}
			${g.next && html`<dl class="facts"><dt>${numbersOf(g) === 'segment' ? t`Next unleased number` : t`Next number`}</dt><dd class="mono">${g.next}</dd></dl>`}
			${mayTake && html`<${Take} name=${name} />`}
			<section><h2>${t`Options`}</h2><dl class="facts">${Object.entries(g.options).map(([option, value]) => html`
				<dt class="mono">${option}</dt><dd class="mono">${value}</dd>`)}
				<dt>${t`Generator number`}</dt><dd>${g.element}</dd><dt>${t`Created`}</dt><dd><${When} at=${g.created} /></dd></dl></section>
			${asked === 'change' && html`<${Change} generator=${g} close=${() => { ask(''); generator.reload(); }} />`}
			${asked === 'set' && html`<${SetCounter} generator=${g} close=${() => { ask(''); generator.reload(); }} />`}
			${asked === 'delete' && html`<${DeleteGenerators} generators=${[g]} done=${() => go('/portal/ids')} close=${() => ask('')} />`}`}<//>`;
}

// Take gets real ids: they are used up by that.
function Take({name}) {
	const {busy, error, run} = useAction(), [ids, setIds] = useState([]);
	const take = async () => {
		const got = await run(() => call('POST', pathOfGenerator(name) + '/ids?count=1'));
		if (got) setIds([...got.ids, ...ids].slice(0, 5));
	};
	return html`<section><p class="row"><button data-writes class="main" disabled=${busy} onClick=${take}>${t`Generate an ID`}</button>
			<span class="soft">${t`This consumes a real ID.`}</span></p>
		${error && html`<${Problem} error=${error} />`}
		${ids.length > 0 && html`<ol class="taken mono" aria-label=${t`IDs`}>
			${ids.map((id) => html`<li key=${id}>${id} <a href=${'/portal/ids/decode?' + new URLSearchParams({of: name, id})}>${t`decode`}</a></li>`)}
		</ol>`}</section>`;
}

// Change sends only the edited fields, since the API has no condition.
function Change({generator, close}) {
	const {min_step = '', max_step = '', after_restore = 'jump'} = generator.options;
	const stored = {description: generator.description ?? '', min_step: String(min_step), max_step: String(max_step), after_restore};
	const edit = useEdit({value: stored, revision: stored}), set = (name) => (e) => edit.set({[name]: e.target.value});
	const change = () => {
		const edited = Object.entries(edit.value).filter(([name, value]) => value !== edit.base[name]);
		return call('PATCH', pathOfGenerator(generator.name), Object.fromEntries(edited.map(([name, value]) => [name, name.endsWith('_step') ? Number(value) : value])));
	};
	const step = (name, label) => html`<${Field} name=${name} label=${label}><input type="number" min="1" required value=${edit.value[name]} onInput=${set(name)} /><//>`;

	return html`<${Form} title=${t`Edit ${generator.name}`} verb=${t`Save`} edit=${edit} submit=${change} done=${t`Generator ${generator.name} was saved.`} close=${close}>
		<p class="soft">${t`The ID format cannot be changed, because that could produce duplicates.`}</p>
		<${Field} name="description" label=${t`Description`}><input value=${edit.value.description} maxlength="256" autofocus onInput=${set('description')} /><//>
		${numbersOf(generator) === 'segment' && [
			step('min_step', t`Minimum segment size`), step('max_step', t`Maximum segment size`),
		]}
		${hasCounter(generator) && html`<${AfterRestoreField} value=${edit.value.after_restore} onChange=${set('after_restore')} />`}<//>`;
}

function SetCounter({generator, close}) {
	const [next, setNext] = useState(''), [allowLower, setAllowLower] = useState(false);
	const set = () => call('PUT', pathOfGenerator(generator.name) + '/counter', {next: next.trim(), allow_lower: allowLower});
	const isSegment = numbersOf(generator) === 'segment';

	return html`<${Confirm} title=${t`Set the next number of ${generator.name}`} verb=${t`Save`} action=${set} close=${close}
		done=${(result) => t`The next number of ${generator.name} is now ${result.next}. It was ${result.previous}.`}>
		<p>${generator.next && t`It is ${generator.next} now.`} ${generator.options.reset && t`The new number applies only to the current period.`}
			${' '}${isSegment && t`A segment cannot go back, so this cannot be undone.`}</p>
		<${Field} name="next" label=${t`Next number`} hint=${isSegment && t`A Go client that generates IDs locally first uses up the numbers that it has.`}>
			<input value=${next} required autofocus inputmode="numeric" autocomplete="off" onInput=${(e) => setNext(e.target.value)} /><//>
		${!isSegment && html`<label class="row"><input type="checkbox" checked=${allowLower} onChange=${() => setAllowLower(!allowLower)} />
			${t`Allow going back, which can issue numbers a second time`}</label>`}<//>`;
}

// DeleteGenerators is also the question on a generator's own page.
export function DeleteGenerators({generators, done, close}) {
	const one = generators.length === 1, word = one ? generators[0].name : String(generators.length);
	const title = one ? t`Delete ${word}?` : many(generators.length, 'Delete 1 generator?', 'Delete {} generators?');
	const remove = () => callEach(generators, (g) => g.name, (g) => call('DELETE', pathOfGenerator(g.name))).then(done);

	return html`<${Confirm} danger title=${title} verb=${t`Delete`} word=${word} action=${remove} close=${close}
		done=${many(generators.length, '1 generator was deleted.', '{} generators were deleted.')}>
		${!one && html`<${Names} names=${generators.map((g) => g.name)} />`}
		<p>${t`Requests for its IDs are rejected, or create a new generator with the same name.`}</p>
		${generators.some(hasCounter) && html`<p class="note warn">${t`The counter is lost. A new generator with the same name starts over, and repeats numbers.`}</p>`}<//>`;
}
