// A new generator: its kind decides what ids look like, and can't be changed later.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {Field, Form, NameField} from '../ui/parts.js';
import {call, getQuietly} from '../ui/server.js';
import {t} from '../ui/text.js';

// kinds: an example of an id, and what the kind is good for.
export const kinds = {
	snowflake: ['1147611276201951232', () => t`64-bit, time-ordered, generated in memory. Suitable for primary keys.`],
	id128: ['003fb48096c404000000000100000000', () => t`128-bit, time-ordered, generated in memory. Unique across all generators.`],
	uuidv7: ['01a1fd4a-0867-7000-8000-40051d49104e', () => t`Time-ordered UUID (RFC 9562).`],
	ulid: ['01M7YMM25B000001002V386RRN', () => t`26 letters and digits, time-ordered.`],
	segment: ['1, 2, 3', () => t`Small integers, allocated in ranges. A crash leaves gaps.`],
	sequence: ['1, 2, 3', () => t`Integers without gaps. Each request is a write.`],
	format: ['INV-2026-000001', () => t`A number in a template, such as an invoice number.`],
};
export const sampleOf = (kind) => kinds[kind]?.[0] ?? '';

// The server confirms the creation of a generator that already exists with the same options, although its numbers do not start again.
async function exists(name) {
	const found = await getQuietly('/v1/numgen/generators?limit=1&prefix=' + encodeURIComponent(name), new AbortController().signal);
	return found?.generators[0]?.name === name;
}

export function CreateGenerator({close}) {
	const [name, setName] = useState(''), [kind, setKind] = useState('snowflake'), [description, describe] = useState('');
	const [options, setOptions] = useState({}), change = (name) => (e) => setOptions({...options, [name]: e.target.value});
	const create = async () => {
		const hidden = options.reset ? 'start' : 'period_start';
		const given = Object.fromEntries(Object.entries(options).filter(([name, value]) => value !== '' && name !== hidden));
		if (await exists(name)) throw {code: 'already_exists'};

		const created = await call('POST', '/v1/numgen/generators', {name, kind, description, options: given});
		go('/portal/ids/generators/' + encodeURIComponent(name));
		return created;
	};

	return html`<${Form} creates title=${t`New generator`} verb=${t`Create`} submit=${create} done=${t`Generator ${name} was created.`} close=${close}>
		<${NameField} taken=${t`A generator with this name already exists.`}><input class="mono" value=${name} required autofocus autocomplete="off" spellcheck="false"
			placeholder="orders" onInput=${(e) => setName(e.target.value)} /><//>
		<${Field} name="kind" label=${t`Type`} hint=${kinds[kind][1]()}>
			<select value=${kind} onChange=${(e) => { setKind(e.target.value); setOptions({}); }}>
				${Object.entries(kinds).map(([value, [sample]]) => html`<option value=${value}>${value} · ${sample}</option>`)}</select><//>
		${kind === 'format' && html`
			<${Field} name="template" label=${t`Template`} hint=${t`{n:6} is the number with 6 digits; {yyyy}, {MM} and {dd} are the date.`}>
				<input class="mono" value=${options.template ?? ''} required placeholder="INV-{yyyy}-{n:6}" onInput=${change('template')} /><//>
			<${Field} name="time_zone" label=${t`Time zone`} hint=${t`For the date and the reset, such as Europe/Berlin. It cannot be changed later.`}>
				<input value=${options.time_zone ?? ''} placeholder="UTC" onInput=${change('time_zone')} /><//>
			<${Field} name="reset" label=${t`Reset the counter`}><select value=${options.reset ?? ''} onChange=${change('reset')}>
				${[['', t`never`], ['day', t`daily`], ['month', t`monthly`], ['year', t`yearly`]].map(([value, text]) =>
					html`<option value=${value}>${text}</option>`)}</select><//>`}
		${['segment', 'sequence', 'format'].includes(kind) && html`${options.reset
			? html`<${Field} name="period_start" label=${t`First number of every period`}
				hint=${t`To continue at a number once, set the next number after you have created the generator.`}>
				<input value=${options.period_start ?? ''} inputmode="numeric" placeholder="1" onInput=${change('period_start')} /><//>`
			: html`<${Field} name="start" label=${t`First number`}>
				<input value=${options.start ?? ''} inputmode="numeric" placeholder="1" onInput=${change('start')} /><//>`}
			<${AfterRestoreField} value=${options.after_restore} onChange=${change('after_restore')} />`}
		<${Field} name="description" label=${t`Description`}><input value=${description} maxlength="256" onInput=${(e) => describe(e.target.value)} /><//><//>`;
}

// AfterRestoreField chooses what a counter does after a restore from a backup.
export function AfterRestoreField({value = 'jump', onChange}) {
	const hints = {
		jump: t`The numbers jump far ahead, so that none repeats. That can make the IDs longer.`,
		wait: t`Requests fail until you set the next number, or a new period begins.`,
	};
	return html`<${Field} name="after_restore" label=${t`After a restore`} hint=${hints[value]}><select value=${value} onChange=${onChange}>
		<option value="jump">${t`jump ahead`}</option><option value="wait">${t`wait for me`}</option></select><//>`;
}
