// One generator: get ids from it, change what can be changed, see how it is set.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {Managed} from '../ui/managed.js';
import {Answer, Badge, Confirm, Field, Problem, When} from '../ui/parts.js';
import {call, useAction, useGet} from '../ui/server.js';
import {many, t} from '../ui/text.js';
import {AfterRestoreField} from './ids-create.js';

export const pathOfGenerator = (name) => '/v1/numgen/generators/' + encodeURIComponent(name);

// numbersOf returns the kind that supplies a generator's numbers.
const numbersOf = (generator) => generator.options.of ?? generator.kind;
const hasCounter = (generator) => ['segment', 'sequence'].includes(numbersOf(generator));

export function Generator({name}) {
	const generator = useGet(pathOfGenerator(name) + '?stale=true', {of: 'generators'}), [asked, ask] = useState('');
	return html`<p class="up"><a href="/portal/ids">${t`All generators`}</a></p>
		<div class="row"><h1 class="mono">${name}</h1><${Managed} list="generators" item=${{name}} explain />${generator.data && html`
			<button data-writes class="push" onClick=${() => ask('change')}>${t`Edit …`}</button>
			${hasCounter(generator.data) && html`<button data-writes onClick=${() => ask('set')}>${t`Set the next number …`}</button>`}
			<button data-writes class="danger" onClick=${() => ask('delete')}>${t`Delete …`}</button>`}</div>
		<${Answer} of=${generator}>${(g) => html`<p class="soft"><${Badge}>${g.kind}<//> ${g.description}</p>
			${g.warning && html`<p class="note warn sentence">${g.warning}</p>`}
			<${Take} name=${name} />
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

function Change({generator, close}) {
	const [description, describe] = useState(), [steps, setSteps] = useState({}), [afterRestore, setAfterRestore] = useState();
	const change = () => call('PATCH', pathOfGenerator(generator.name), {description, ...steps, after_restore: afterRestore});
	const step = (name, label) => html`<${Field} name=${name} label=${label}><input type="number" min="1" value=${steps[name] ?? generator.options[name]}
		onInput=${(e) => setSteps({...steps, [name]: Number(e.target.value)})} /><//>`;

	return html`<${Confirm} title=${t`Edit ${generator.name}`} verb=${t`Save`} action=${change} close=${close}>
		<p class="soft">${t`The ID format cannot be changed, because that could produce duplicates.`}</p>
		<${Field} name="description" label=${t`Description`}><input value=${description ?? generator.description ?? ''} maxlength="256" autofocus onInput=${(e) => describe(e.target.value)} /><//>
		${generator.kind === 'segment' && [
			step('min_step', t`Minimum segment size`), step('max_step', t`Maximum segment size`),
		]}
		${hasCounter(generator) && html`<${AfterRestoreField} value=${afterRestore ?? generator.options.after_restore}
			onChange=${(e) => setAfterRestore(e.target.value)} />`}<//>`;
}

function SetCounter({generator, close}) {
	const [next, setNext] = useState(''), [allowLower, setAllowLower] = useState(false);
	const set = () => call('PUT', pathOfGenerator(generator.name) + '/counter', {next: next.trim(), allow_lower: allowLower});
	const isSegment = numbersOf(generator) === 'segment';

	return html`<${Confirm} title=${t`Set the next number of ${generator.name}`} verb=${t`Save`} action=${set} close=${close}>
		<${Field} name="next" label=${t`Next number`} hint=${isSegment && t`A Go client that generates IDs locally first uses up the numbers that it has.`}>
			<input value=${next} required autofocus inputmode="numeric" autocomplete="off" onInput=${(e) => setNext(e.target.value)} /><//>
		${!isSegment && html`<label class="row"><input type="checkbox" checked=${allowLower} onChange=${() => setAllowLower(!allowLower)} />
			${t`Allow going back, which can issue numbers a second time`}</label>`}<//>`;
}

// DeleteGenerators is also the question on a generator's own page.
export function DeleteGenerators({generators, done, close}) {
	const one = generators.length === 1, word = one ? generators[0].name : String(generators.length);
	const title = one ? t`Delete ${word}?` : many(generators.length, 'Delete 1 generator?', 'Delete {} generators?');
	return html`<${Confirm} danger title=${title} verb=${t`Delete`} word=${word} close=${close}
		action=${() => Promise.all(generators.map((g) => call('DELETE', pathOfGenerator(g.name)))).then(() => { done(); return {}; })}>
		<p>${t`Requests for its IDs are rejected, or create a new generator with the same name.`}</p><//>`;
}
