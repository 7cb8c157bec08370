// @ts-check
// Enrolment tokens. The server returns a token only once, when it creates it.
import {html, useState} from '../lib/preact.js';
import {callEach, Names} from '../ui/each.js';
import {List} from '../ui/list.js';
import {useMay} from '../ui/login.js';
import {Confirm, CopyButton, Dialog, Field, Form, When} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {many, moment, t} from '../ui/text.js';
import {api, formatLabels, LabelList, LabelsField, refreshMs, useFields} from './hosts-parts.js';

/** @import {Labels, ListColumn} from './hosts-parts.js' */
/** @typedef {{id: string, token?: string, area: string, labels?: Labels, uses_left: number, expires: string}} Invite */

/** @returns {ListColumn<Invite>[]} */
const columns = () => [
	{name: 'id', head: t`ID`, value: (invite) => invite.id, cell: (invite) => html`<span class="mono">${invite.id}</span>`},
	{name: 'area', head: t`Area`, value: (invite) => invite.area},
	{name: 'labels', head: t`Labels`, value: (invite) => formatLabels(invite.labels), cell: (invite) => html`<${LabelList} labels=${invite.labels} />`},
	{name: 'uses', head: t`Uses left`, value: (invite) => invite.uses_left, num: true},
	{name: 'expires', head: t`Expires`, value: (invite) => invite.expires, cell: (invite) => html`<${When} at=${invite.expires} />`},
];

/** @param {{url: URL}} props */
export function Invites({url}) {
	const [dialog, setDialog] = useState(/** @type {unknown} */ (null));

	/** @type {(invites: Invite[], done: () => void) => void} */
	const confirmRevoke = (invites, done) => {
		const revoke = () => callEach(invites, ({id}) => id, ({id}) => call('DELETE', `${api}/invites/${encodeURIComponent(id)}`)).then(done);
		setDialog(html`<${Confirm} danger title=${many(invites.length, 'Revoke 1 enrolment token?', 'Revoke {} enrolment tokens?')} verb=${t`Revoke`}
			done=${many(invites.length, '1 enrolment token was revoked.', '{} enrolment tokens were revoked.')} action=${revoke} close=${() => setDialog(null)}>
			<p>${t`No more hosts can enrol with these tokens.`} ${t`Hosts that have already enrolled are not affected.`}</p>
			<${Names} names=${invites.map(({id, area, labels}) => `${id} ${area} ${formatLabels(labels)}`)} /><//>`);
	};

	return html`<p class="row"><span class="soft">${t`A machine enrols with a token, and gets the token's area and labels.`}</span><${InviteButton} /></p>
		<${List} url=${url} path="${api}/invites" whole field="invites" every=${refreshMs} columns=${columns()} idOf=${(/** @type {Invite} */ invite) => invite.id}
			actions=${[{name: t`Revoke …`, danger: true, run: confirmRevoke}]} empty=${t`No valid enrolment tokens.`} />
		${dialog}`;
}

export function InviteButton() {
	const [asking, setAsking] = useState(false);
	const [invite, setInvite] = useState(/** @type {Invite | null} */ (null));
	if (!useMay('changes', 'host')) return null;

	return html`<button data-writes class="push" onClick=${() => setAsking(true)}>${t`Invite hosts …`}</button>
		${asking && html`<${InviteForm} created=${setInvite} close=${() => setAsking(false)} />`}
		${invite && !asking && html`<${JoinCommand} invite=${invite} close=${() => setInvite(null)} />`}`;
}

/** @param {{created: (invite: Invite) => void, close: () => void}} props */
function InviteForm({created, close}) {
	const {fields, input} = useFields({area: 'default', uses: '1', ttl: '1h'});
	const [labels, setLabels] = useState(/** @type {Labels | undefined} */ (undefined));
	const submit = async () => created(await call('POST', `${api}/invites`, {
		area: fields.area.trim(), labels, uses: Number(fields.uses), ttl: fields.ttl.trim(),
	}));

	return html`<${Form} title=${t`Invite hosts`} verb=${t`Create token`} done=${null} submit=${submit} close=${close}>
		<p class="soft">${t`The area and the labels decide which apps and secrets a host gets.`}</p>
		<${Field} name="area" label=${t`Area`}><input class="mono" required ...${input('area')} /><//>
		<${LabelsField} labels=${labels} set=${setLabels} />
		<div class="fields">
			<${Field} name="uses" label=${t`Number of hosts`}><input type="number" min="1" required ...${input('uses')} /><//>
			<${Field} name="ttl" label=${t`Valid for`} hint=${t`For example, 30m or 24h.`}><input class="mono" required ...${input('ttl')} /><//></div><//>`;
}

/** @param {{invite: Invite, close: () => void}} props */
function JoinCommand({invite, close}) {
	const command = `nekoq agent join ${invite.token} && nekoq agent`;

	// Browsers offer the clipboard only on HTTPS and localhost. Elsewhere a click selects the command.
	return html`<${Dialog} stays kind="box" label=${t`Run this on each host`} close=${close}><h1>${t`Run this on each host`}</h1>
		<pre class="command mono select-all">${command}</pre>
		<p>${t`The token can enrol ${many(invite.uses_left, '1 host', '{} hosts')} until ${moment(invite.expires)}. It will not be shown again.`}</p>
		<p class="soft lead">${t`A host runs only the commands and apps that its agent.toml allows.`}</p>
		<p class="row ends"><${CopyButton} text=${command}>${t`Copy`}<//>
			<button class="main" autofocus onClick=${close}>${t`Done`}</button></p><//>`;
}
