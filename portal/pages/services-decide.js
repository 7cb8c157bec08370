// Decide is the question before requests are kept from instances, or their share is changed.
import {html, useState} from '../lib/preact.js';
import {Names, callEach} from '../ui/each.js';
import {numberOf} from '../ui/field-errors.js';
import {Field, Form} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {many, t} from '../ui/text.js';

// changes give the next decision, from the one before.
const changes = {
	drain: (edit) => ({...edit, drain: true, offline: undefined}),
	offline: (edit) => ({...edit, offline: true, drain: undefined}),
	online: (edit) => ({...edit, offline: undefined, drain: undefined}),
	weight: (edit, weight) => ({...edit, weight: weight.trim() === '' ? undefined : numberOf(weight)}),
	remove: () => ({}),
};

const questions = () => ({
	drain: [t`Drain`, (n) => many(n, 'Drain 1 instance?', 'Drain {} instances?'), t`Draining instances finish their current requests and receive no new ones.`],
	offline: [t`Take offline`, (n) => many(n, 'Take 1 instance offline?', 'Take {} instances offline?'), t`Callers stop using them within a second.`],
	online: [t`Bring online`, (n) => many(n, 'Bring 1 instance online?', 'Bring {} instances online?'), t`The override that drains them or takes them offline ends.`],
	weight: [t`Set`, (n) => many(n, 'Weight of 1 instance', 'Weight of {} instances'), ''],
	remove: [t`Remove`, () => t`Remove the override?`, t`The instance gets requests as it has registered itself.`],
});

const confirmations = {
	drain: (n) => many(n, '1 instance is draining.', '{} instances are draining.'),
	offline: (n) => many(n, '1 instance was taken offline.', '{} instances were taken offline.'),
	online: (n) => many(n, '1 instance was brought online.', '{} instances were brought online.'),
	weight: (n) => many(n, 'The weight of 1 instance was set.', 'The weight of {} instances was set.'),
	remove: () => t`The override was removed.`,
};

const isHeld = (i) => i.edited?.drain || i.edited?.offline;

// The parts of a decision, as the server takes them; what is left out is as the instance says.
const partsOf = ({weight, offline, drain, priority, metadata = {}}) =>
	JSON.parse(JSON.stringify({weight, offline, drain, priority, metadata: Object.keys(metadata).length ? metadata : undefined}));

export function Decide({path, of, what, instances: chosen, done, close}) {
	// Only an override can be ended here. An instance that has disabled itself stays so.
	const [instances] = useState(() => what === 'online' ? chosen.filter(isHeld) : chosen), others = chosen.filter((i) => !instances.includes(i));
	const [reason, say] = useState(''), [weight, weigh] = useState(String(chosen[0].weight ?? 1)), [verb, title, effect] = questions()[what];
	const endsOverride = what === 'online' || what === 'remove';
	const decide = async (i) => {
		const next = partsOf(changes[what](i.edited ?? {}, weight)), address = `${path}/instances/${encodeURIComponent(i.edited?.id ?? i.id)}/edit?${of}`;
		const asSeen = `${address}&if_revision=${i.edited?.revision ?? 0}`;
		if (Object.keys(next).length) return call('PUT', asSeen, {...next, reason: what === 'online' ? '' : reason || i.edited?.reason});
		return i.edited && call('DELETE', asSeen);
	};
	const submit = () => callEach(instances, (i) => i.id, decide).then(done);

	return html`<${Form} title=${title(instances.length)} verb=${verb} done=${confirmations[what](instances.length)} ready=${instances.length > 0}
		submit=${submit} close=${close}>
		${instances.length > 0 && html`<p>${effect} ${!endsOverride && t`This override survives restarts until you change it.`}</p>
			<${Names} names=${instances.map((i) => i.id)} />`}
		${others.length > 0 && html`<p class="soft">${t`These have no such override, and stay as they are: ${others.map((i) => i.id).join(', ')}`}</p>`}
		${what === 'weight' && html`<${Field} name="weight" label=${t`Weight`} hint=${t`The default is 1; 0.1 receives a tenth of that, and 0 nothing. Leave empty to use the registered weight.`}>
			<input class="mono" inputmode="decimal" value=${weight} onInput=${(e) => weigh(e.target.value)} /><//>`}
		${!endsOverride && html`<${Field} name="reason" label=${t`Reason`} hint=${t`Shown next to the instance.`}><input value=${reason} onInput=${(e) => say(e.target.value)} /><//>`}<//>`;
}
