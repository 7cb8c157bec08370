// @ts-check
// The dialogs that change or remove a host.
import {html, useState} from '../lib/preact.js';
import {go} from '../ui/address.js';
import {Names} from '../ui/each.js';
import {checkUnchanged, useEdit} from '../ui/edit.js';
import {useMay} from '../ui/login.js';
import {Confirm, Field, Form} from '../ui/parts.js';
import {call} from '../ui/server.js';
import {t} from '../ui/text.js';
import {appName} from './hosts-apps.js';
import {api, base, hostPath, LabelsField, refreshMs, usePolled} from './hosts-parts.js';

/** @import {App} from './hosts-apps.js' */
/** @import {Host, InputEvent, Labels} from './hosts-parts.js' */
/** @typedef {{host: Host, close: () => void}} DialogProps */

/** @param {Host} host */
const placementOf = ({area, labels = {}}) => ({area, labels: Object.keys(labels).length > 0 ? labels : undefined});

/**
 * Edit sends only what the user changed. A host has no revision, so its area and labels serve as one.
 * @param {DialogProps} props
 */
export function Edit({host, close}) {
	const edit = useEdit({value: placementOf(host), revision: placementOf(host)});
	const submit = async () => {
		checkUnchanged(edit.revision, placementOf(await call('GET', hostPath(host.name))));

		const before = edit.base.labels ?? {}, after = edit.value.labels ?? {};
		return call('PATCH', hostPath(host.name), {
			area: edit.value.area === edit.base.area ? undefined : edit.value.area,
			labels: Object.fromEntries(Object.entries(after).filter(([label, value]) => before[label] !== value)),
			remove_labels: Object.keys(before).filter((label) => !Object.hasOwn(after, label)),
		});
	};

	return html`<${Form} title=${t`Area and labels of ${host.name}`} verb=${t`Save`} done=${t`The area and labels of ${host.name} were saved.`}
		edit=${edit} ready=${edit.changed} submit=${submit} close=${close}>
		<p class="soft">${t`The area and the labels decide which apps and secrets a host gets.`} ${t`Apps that no longer select the host stop on it.`}</p>
		<${Field} name="area" label=${t`Area`}><input class="mono" required spellcheck="false" autocomplete="off" value=${edit.value.area}
			onInput=${(/** @type {InputEvent} */ e) => edit.set({area: e.target.value})} /><//>
		<${LabelsField} key=${edit.key} labels=${edit.value.labels} set=${(/** @type {Labels} */ labels) => edit.set({labels})} /><//>`;
}

/** @param {DialogProps} props */
export function Maintenance({host, close}) {
	const [on] = useState(!host.maintenance);

	return html`<${Confirm} title=${on ? t`Start maintenance of ${host.name}?` : t`End maintenance of ${host.name}?`} verb=${on ? t`Start maintenance` : t`End maintenance`}
		done=${on ? t`${host.name} is in maintenance mode.` : t`The maintenance of ${host.name} has ended.`}
		action=${() => call('PUT', `${hostPath(host.name)}/maintenance`, {on})} close=${close}>
		<p>${on ? t`The host rejects new commands, finishes running ones, takes its apps out of discovery and gets no releases.`
			: t`The host accepts commands again, returns its apps to discovery and gets the releases that it missed.`}</p><//>`;
}

/** @param {DialogProps} props */
export function Remove({host, close}) {
	const remove = () => call('DELETE', hostPath(host.name)).then(() => go(base));

	return html`<${Confirm} danger title=${t`Remove ${host.name}?`} verb=${t`Remove`} done=${t`Host ${host.name} was removed.`} word=${host.name} action=${remove} close=${close}>
		<p>${t`This revokes the host's key and deletes its history and metrics. To return, it must enrol again.`}</p>
		${!host.cluster && html`<${AppsLeftRunning} host=${host.name} />`}<//>`;
}

/**
 * AppsLeftRunning leaves out its warning only if it knows that the host has no app.
 * @param {{host: string}} props
 */
function AppsLeftRunning({host}) {
	/** @type {{data: {apps: App[], filtered?: boolean, next_page_token?: string} | null}} */
	const {data} = usePolled(useMay('reads', 'app') && `${api}/apps?host=${encodeURIComponent(host)}&limit=1000`, refreshMs);
	const names = data?.apps.map(appName) ?? [], isComplete = data && !data.filtered && !data.next_page_token;
	if (isComplete && names.length === 0) return null;

	return html`<p class="note warn">
			${t`Its apps keep running, but leave discovery, and NekoQ can no longer stop them. To stop them, first change the host's labels so that they no longer select it.`}</p>
		${names.length > 0 && html`<${Names} names=${names} />`}`;
}
