// @ts-check
// The release history of an app.
import {html} from '../lib/preact.js';
import {setQuery} from '../ui/address.js';
import {Diff} from '../ui/diff.js';
import {Answer, Badge, Dialog, Table, When} from '../ui/parts.js';
import {t} from '../ui/text.js';
import {appPath} from './hosts-apps.js';
import {formatArguments} from './hosts-commands.js';
import {refreshMs, State, usePolled} from './hosts-parts.js';

/** @import {App, Release} from './hosts-apps.js' */
/** @import {StateLook, TableColumn} from './hosts-parts.js' */

const maxReleases = 20; // the server's limit

/** @type {(app: App, every: number) => {data: {releases: Release[]} | null}} */
export const useReleases = (app, every) => usePolled(appPath(app, '/releases'), every);

/** @type {(release: Release) => StateLook} */
function releaseLook({state}) {
	/** @type {Record<string, StateLook>} */
	const looks = {rolling_out: ['', t`rolling out`], completed: ['live', t`completed`], failed: ['bad', t`failed`], superseded: ['', t`superseded`]};
	return looks[state] ?? ['', state];
}

/** @param {{app: App, url: URL}} props */
export function Releases({app, url}) {
	const response = useReleases(app, refreshMs);
	const releases = response.data?.releases ?? [];
	const opened = releases.findIndex(({number}) => String(number) === url.searchParams.get('release'));

	/** @type {TableColumn<Release>[]} */
	const columns = [
		[t`Release number`, ({number}) => html`${number}${number === app.current && html` <${Badge} is="accent">${t`current`}<//>`}`],
		[t`State`, (release) => html`<${State} look=${releaseLook(release)} />`],
		[t`Details`, ({reason, error, pending}) => [reason, error, pending?.length && t`Completed without: ${pending.join(', ')}`]
			.filter(Boolean).map((text) => html`<div class="wraps">${text}</div>`)],
		[t`User`, ({actor}) => actor],
		[t`Created`, ({created}) => html`<${When} at=${created} />`, 'num'],
	];

	return html`<${Answer} of=${response}>${() => html`<${Table} label=${t`Releases`} rows=${releases} columns=${columns}
			open=${(/** @type {Release} */ release) => setQuery({release: release.number})} />`}<//>
		${releases.length >= maxReleases && html`<p class="soft">${t`Only the last ${maxReleases} releases are listed.`}</p>`}
		${opened >= 0 && html`<${Definition} release=${releases[opened]} previous=${releases[opened + 1]} close=${() => setQuery({release: ''})} />`}`;
}

/**
 * flatten returns lines such as "env.MODE: fast". Each has its whole path, so that it is clear in a diff.
 * @type {(path: string, value: unknown) => string[]}
 */
function flatten(path, value) {
	if (Array.isArray(value)) return value.length ? [`${path}: ${formatArguments(value)}`] : [];
	if (value && typeof value === 'object') return Object.entries(value).flatMap(([name, field]) => flatten(path ? `${path}.${name}` : name, field));
	return String(value).split('\n').map((line) => `${path}: ${line}`);
}

/**
 * definitionOf formats a release. It has references to configuration items and their versions, but never their values.
 * @param {Release} release
 */
export const definitionOf = ({spec, config = {}}) => [
	...flatten('', spec), ...Object.entries(config).map(([item, version]) => t`configuration ${item}: version ${version}`),
].join('\n');

/** @param {{release: Release, previous?: Release, close: () => void}} props */
function Definition({release, previous, close}) {
	return html`<${Dialog} label=${t`Release ${release.number}`} close=${close}>
		<div class="row"><h1>${t`Release ${release.number}`}</h1><button class="push" onClick=${close}>${t`Close`}</button></div>
		${previous && html`<section><h2>${t`Changes since release ${previous.number}`}</h2>
			<${Diff} from=${definitionOf(previous)} to=${definitionOf(release)} /></section>`}
		<section><h2>${t`Definition`}</h2><pre class="diff" tabindex="0">${definitionOf(release)}</pre></section><//>`;
}
