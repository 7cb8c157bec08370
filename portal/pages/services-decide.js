// Decide is the question before requests are kept from instances, or their share is changed.
import {html, useState} from '../lib/preact.js';
import {numberOf} from '../ui/field-errors.js';
import {Field, Form} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {many, t} from '../ui/text.js';

// changes give the next decision, from the one before.
const changes = {
	drain: (edit) => ({...edit, drain: true, offline: undefined}),
	offline: (edit) => ({...edit, offline: true, drain: undefined}),
	online: (edit) => ({...edit, offline: undefined, drain: undefined}),
	weight: (edit, weight) => ({...edit, weight: weight === '' ? undefined : numberOf(weight)}),
};

const questions = () => ({
	drain: [t`Drain`, (n) => many(n, 'Drain 1 instance?', 'Drain {} instances?'), t`Draining instances finish their current requests and receive no new ones.`],
	offline: [t`Take offline`, (n) => many(n, 'Take 1 instance offline?', 'Take {} instances offline?'), t`Callers stop using them within a second.`],
	online: [t`Bring online`, (n) => many(n, 'Bring 1 instance online?', 'Bring {} instances online?'), t`The instances will receive requests again.`],
	weight: [t`Set`, (n) => many(n, 'Weight of 1 instance', 'Weight of {} instances'), ''],
});

// The parts of a decision, as the server takes them; what is left out is as the instance says.
const partsOf = ({weight, offline, drain, priority, metadata}) => JSON.parse(JSON.stringify({weight, offline, drain, priority, metadata}));

export function Decide({path, of, what, instances, done, close}) {
	const [reason, say] = useState(''), [weight, weigh] = useState(String(instances[0].weight ?? 1)), [verb, title, effect] = questions()[what];
	const decide = async (i) => {
		const next = partsOf(changes[what](i.edited ?? {}, weight)), address = `${path}/instances/${encodeURIComponent(i.edited?.id ?? i.id)}/edit?${of}`;
		const asSeen = `${address}&if_revision=${i.edited?.revision ?? 0}`;
		if (Object.keys(next).length) return call('PUT', asSeen, {...next, reason: what === 'online' ? '' : reason || i.edited?.reason});
		return i.edited && call('DELETE', asSeen);
	};
	const submit = () => Promise.all(instances.map(decide)).then(() => { done(); return {}; });

	return html`<${Form} title=${title(instances.length)} verb=${verb} submit=${submit} close=${close}>
		<p>${effect} ${what !== 'online' && t`This override survives restarts until you change it.`}</p>
		${what === 'weight' && html`<${Field} name="weight" label=${t`Weight`} hint=${t`The default is 1; 0.1 receives a tenth of that, and 0 nothing. Leave empty to use the registered weight.`}>
			<input class="mono" inputmode="decimal" value=${weight} onInput=${(e) => weigh(e.target.value)} /><//>`}
		${what !== 'online' && html`<${Field} name="reason" label=${t`Reason`} hint=${t`Shown next to the instance.`}><input value=${reason} onInput=${(e) => say(e.target.value)} /><//>`}<//>`;
}
