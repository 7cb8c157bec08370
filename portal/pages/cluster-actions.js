// What is done with members, each behind a question that says what it means.
import {html, useState} from '../lib/preact.js';
import {Confirm, CopyButton, Dialog, Field, Problem} from '../ui/parts.js';
import {call, useAction} from '../ui/server.js';
import {num, t} from '../ui/text.js';
import {useForce} from './cluster-streams.js';

// Actions are the buttons for a member. They stop the click, which would else open it.
export const Actions = ({member, ask}) => html`<span class="acts" onClick=${(e) => e.stopPropagation()}>
	${['joining', 'replica'].includes(member.role) && html`<button data-writes class="bare" onClick=${() => ask({what: 'promote', member})}>${t`Promote to voter …`}</button>`}
	${member.alive && !member.leader && member.role === 'voter'
		&& html`<button data-writes class="bare" onClick=${() => ask({what: 'lead', member})}>${t`Make leader …`}</button>`}
	${member.alive && html`<button data-writes class="bare" onClick=${() => ask({what: 'rest', member})}>${member.maintenance ? t`End maintenance …` : t`Maintenance …`}</button>`}
	<button data-writes class="bare" onClick=${() => ask({what: 'remove', member})}>${t`Remove …`}</button></span>`;

// Question shows what was asked for: {what, member}, or nothing.
export function Question({cluster, asked, close}) {
	const Shown = {lead: Lead, rest: Rest, remove: Remove, promote: Promote, add: AddMember}[asked?.what];
	return Shown && html`<${Shown} cluster=${cluster} member=${asked.member} close=${close} />`;
}

const pathOfMember = (member) => '/v1/system/cluster/members/' + encodeURIComponent(member.id);

const Lead = ({member, close}) => html`<${Confirm} title=${t`Make ${member.id} the leader?`} verb=${t`Transfer leadership`}
	close=${close} action=${() => call('POST', '/v1/system/cluster/leader', {to: member.id})} done=${t`Leadership was transferred to ${member.id}.`}>
	<p>${t`Writes pause during the transfer, usually for less than a second. No acknowledged write is lost.`}</p><//>`;

const Promote = ({member, close}) => html`<${Confirm} title=${t`Promote ${member.id} to voter?`} verb=${t`Promote`}
	close=${close} action=${() => call('POST', pathOfMember(member) + '/promote')} done=${t`${member.id} was promoted to voter.`}>
	<p>${member.role === 'replica' ? t`The node will count towards the quorum, and cannot become a read replica again.`
		: t`The node is promoted automatically once it has caught up. A lagging voter still counts towards the quorum.`}</p>
	${member.lag > 0 && html`<p class="note warn">${t`The node is ${num(member.lag)} log entries behind.`}</p>`}<//>`;

// Rest begins or ends the maintenance of a member.
function Rest({member, close}) {
	const on = !member.maintenance, [reason, type] = useState(''), forced = useForce();
	return html`<${Confirm} title=${on ? t`Put ${member.id} into maintenance mode?` : t`Take ${member.id} out of maintenance mode?`} verb=${on ? t`Start maintenance` : t`End maintenance`}
		done=${on ? t`${member.id} is in maintenance mode.` : t`The maintenance of ${member.id} has ended.`}
		close=${close} action=${() => forced.attempt((force) => call('PUT', pathOfMember(member) + '/maintenance', {on, force, ...reason && {reason}}))}>
		${on ? html`<p>${t`The node finishes its current work, leaves new work to the other nodes and keeps replicating data. You can then stop it without affecting clients.`}</p>
			<${Field} name="reason" label=${t`Reason`}><input value=${reason} placeholder=${t`new disk`} onInput=${(e) => type(e.target.value)} /><//>
			${forced.isOffered && forced.checkbox(t`Start maintenance anyway`)}`
			: html`<p>${t`The node accepts clients and new work again.`}</p>
				${member.maintenance.reason && html`<p>${t`Maintenance reason: ${member.maintenance.reason}`}</p>`}`}<//>`;
}

// Remove says how many may fail afterwards, and wants the name typed: the folder can't come back.
function Remove({cluster, member, close}) {
	const forced = useForce();
	const stay = cluster.nodes.filter((n) => n.id !== member.id && n.role === 'voter'), alive = stay.filter((n) => n.alive).length;
	const needed = Math.floor(stay.length / 2) + 1, isLost = cluster.quorum.state === 'lost';

	return html`<${Confirm} danger title=${t`Remove ${member.id} permanently?`} verb=${t`Remove node`} word=${member.id} ready=${!isLost} close=${close}
		action=${() => forced.attempt((force) => call('DELETE', pathOfMember(member) + (force ? '?force=true' : '')))} done=${t`Node ${member.id} was removed.`}>
		<p>${t`Its data directory cannot be reused. The machine can join again with an empty one.`}
			${' '}${t`The traces and logs that it stores can no longer be searched.`}</p>
		${member.id === cluster.seen_from && html`<p>${t`This node serves the page. Afterwards, open the portal on another node.`}</p>`}
		<p class=${alive - needed < 1 ? 'note warn' : 'note'}>${isLost
			? t`A node cannot be removed without a quorum. Restart the missing nodes with their data directories.`
			: alive < needed
			? t`${num(alive)} of the remaining ${num(stay.length)} voters are up, and the quorum is ${num(needed)}: writes would be rejected.`
			: alive === needed ? t`Remaining voters: ${num(stay.length)}. One failure would stop writes.`
			: t`Remaining voters: ${num(stay.length)}. Tolerated failures: ${num(alive - needed)}.`}</p>
		${(alive < needed || forced.isOffered) && !isLost && forced.checkbox(t`Remove anyway`)}<//>`;
}

// AddMember invites a new node, and gives the command by which it joins. That may have a secret, which is shown once.
function AddMember({cluster, close}) {
	const free = [1, 2, 3, 4, 5, 6, 7, 8, 9].map((n) => 'n' + n).find((id) => !cluster.nodes.some((n) => n.id === id)) ?? '';
	const [id, setID] = useState(free), [host, setHost] = useState(''), [made, setMade] = useState(null);
	const [replica, setReplica] = useState(false), {busy, error, run} = useAction();
	const invite = async (e) => {
		e.preventDefault();
		setMade(await run(() => call('POST', '/v1/system/cluster/invitations', {id, ...host && {host}, ...replica && {replica}})));
	};

	return html`<${Dialog} stays=${Boolean(made)} kind="drawer" label=${t`Add a node`} close=${close}><form onSubmit=${invite}><h1>${t`Add a node`}</h1>
		<${Field} name="id node node_id" label=${t`Node ID`} hint=${t`The ID cannot be changed later. An earlier join token for it stops working.`}>
			<input value=${id} autofocus onInput=${(e) => { setID(e.target.value.trim()); setMade(null); }} /><//>
		<${Field} name="address host hosts" label=${t`Node address`} hint=${t`Host name or IP address at which the other nodes reach this one.`}>
			<input value=${host} placeholder="HOST" onInput=${(e) => { setHost(e.target.value.trim()); setMade(null); }} /><//>
		<label class="row"><input type="checkbox" checked=${replica} onChange=${() => { setReplica(!replica); setMade(null); }} />
			${t`Read replica: serves clients, but does not vote`}</label>
		${error && html`<${Problem} error=${error} />`}
		${made && html`<p>${replica ? t`Run this command on the new node's machine.`
			: t`Run this command on the new node's machine. The node becomes a voter once it has caught up.`}</p>
			<pre class="command mono select-all">${made.line}</pre>`}
		${made?.token && html`<p class="note">${t`The join token works once, expires after a day and is shown only here. Afterwards, start the node with ${html`<code>nekoq serve</code>`}.`}</p>`}
		<p class="row ends"><button type="button" onClick=${close}>${t`Close`}</button>
			${made ? html`<${CopyButton} class="main" text=${made.line}>${t`Copy command`}<//>`
				: html`<button data-writes class="main" disabled=${busy || !id}>${t`Create join command`}</button>`}</p></form><//>`;
}
