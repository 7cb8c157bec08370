// @ts-check
// The download of a file that may be larger than the browser's memory.
import {logIns} from './server.js';
import {t} from './text.js';

const patienceMs = 60_000;

/**
 * download lets the browser write the response of a GET to its disk. The browser does not tell a page why a download
 * has failed, so this first sends the request itself, and ends it as soon as the server has accepted it.
 * @param {string} path
 * @returns {Promise<void>}
 */
export async function download(path) {
	const response = await fetch(path, {cache: 'no-store', signal: AbortSignal.timeout(patienceMs)}).catch(() => {
		throw {status: 0, detail: t`No response from the server.`};
	});
	if (!response.ok) {
		const problem = await response.json().catch(() => ({})); // that of a proxy is no JSON
		if (response.status === 401 && await logIns.wait()) return download(path);
		throw {status: response.status, detail: `HTTP ${response.status}`, ...problem};
	}
	await response.body?.cancel();

	const link = Object.assign(document.createElement('a'), {href: path, download: ''});
	document.body.append(link);
	link.click();
	link.remove();
}
