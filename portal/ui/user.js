// @ts-check
// Whose browser this is. The tabs share one cookie and one storage, so a logout or a change of user in one of them
// ends the pages of all. A session that expires changes nothing here: its user may log in again.
import {Signal} from './signal.js';

// The entries of the storage that are not about a user's work. All others belong to the user that `owner` names.
const preferences = ['language', 'scheme', 'manual language'];

const tabs = new BroadcastChannel('nekoq user');

/**
 * The user whose data this tab shows. It is null before a login, and empty while authentication is disabled.
 * @type {string | null}
 */
let user = null;
let isRestarting = false;

/** otherTabLoggedIn fires when another tab has a session that this one can use. */
export const otherTabLoggedIn = new Signal();

/** hasLoggedIn reports whether this tab shows the data of a named user, whose session may have expired since. */
export const hasLoggedIn = () => Boolean(user);

/** ownsStorage reports whether the work in the browser's storage belongs to the user of this tab. */
export const ownsStorage = () => !isRestarting && user !== null && localStorage.getItem('owner') === user;

/** isLeaving reports whether this tab is being cleared. It must then neither keep nor send anything. */
export const isLeaving = () => isRestarting;

/**
 * setUser records as whom the server has recognised this browser.
 * @param {string} name Empty if authentication is disabled.
 */
export function setUser(name) {
	if (localStorage.getItem('owner') !== name) {
		clearStorage();
		localStorage.setItem('owner', name);
	}
	tabs.postMessage(name);

	if (isOtherUser(name)) restart();
	else user = name;
}

/**
 * forgetUser clears the storage and every tab.
 * @param {string} [problem] What this tab shows instead of reloading.
 */
export function forgetUser(problem) {
	clearStorage();
	tabs.postMessage(null);
	restart(problem);
}

/** owesLogout reports whether the user has logged out while the server was away, so that the cookie is still valid. */
export const owesLogout = () => localStorage.getItem('logout') !== null;

/** @param {boolean} isOwed */
export const setOwesLogout = (isOwed) => isOwed ? localStorage.setItem('logout', '') : localStorage.removeItem('logout');

/** @param {string} name */
const isOtherUser = (name) => hasLoggedIn() && name !== user;

function clearStorage() {
	for (const name of Object.keys(localStorage)) {
		if (!preferences.includes(name)) localStorage.removeItem(name);
	}
}

/**
 * restart empties the page at once, because the reload can take long or fail.
 * @param {string} [problem]
 */
function restart(problem) {
	isRestarting = true;
	sessionStorage.clear();
	document.body.replaceChildren();

	if (problem) document.body.append(Object.assign(document.createElement('p'), {className: 'note bad', role: 'alert', textContent: problem}));
	else location.reload();
}

tabs.onmessage = (/** @type {MessageEvent<string | null>} */ {data: name}) => {
	if (name === null || isOtherUser(name)) restart();
	else otherTabLoggedIn.notify();
};

// The Back button can show a page from memory, as it was left, and to whoever uses the browser now.
addEventListener('pageshow', (event) => { if (event.persisted) restart(); });
